"""Derive the protobuf table from Go modules, and list what a release adds.

See docs/maintainers/kubernetes-upgrade.md.
"""
