"""Seccomp: which system calls a container may make. Profiles are those of the OCI runtime specification.

default.py   the profile RuntimeDefault
profile.py   from a profile to a decision for each system call
filter.py    from decisions to the program that the kernel runs
one_user.py  a filter that reports changes of user or group, where only one of each exists
"""
