"""Container images: found, fetched, unpacked and garbage-collected, whatever runtime uses them."""
