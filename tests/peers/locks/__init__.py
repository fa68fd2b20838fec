"""Processes of the Python client contend for a lock and an election under faults, and porcupine checks the history.

contender     one such process, which notes all that it is told
test_locks    the faults, and the verdict of `tests/peers/go/locks`
"""
