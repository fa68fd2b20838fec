"""Runs a plan: run.py, rounds.py and recovery.py. watchers.py runs its checks, and baseline.py is its control."""
