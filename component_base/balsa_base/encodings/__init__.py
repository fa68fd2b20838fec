"""The encodings that several components read and write."""
