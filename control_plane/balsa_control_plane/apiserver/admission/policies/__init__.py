"""Admission policies: CEL expressions in the API that refuse or change what is written.

The expressions themselves are in `balsa_control_plane.cel.policies`.
"""
