"""Leases: the replicated table of them, and the clock by which they expire."""
