"""An ordinary user's first hour with Balsa on an emulated Debian machine. See README.md."""
