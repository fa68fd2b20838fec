"""Keeps API objects in the store: their keys, their encoding, and their writes, which are all compare-and-swap."""
