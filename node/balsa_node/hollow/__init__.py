"""Hollow nodes: many simulated nodes in one process, whose pods run nothing."""
