"""The tests of the `balsa` command and of the tools that use a cluster."""
