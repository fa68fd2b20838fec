"""Leases: `table` is their replicated state, and `clock` has the deadlines at which they expire."""
