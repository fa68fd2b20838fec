"""Seccomp: which system calls a container may make. Profiles are those of the OCI runtime specification."""
