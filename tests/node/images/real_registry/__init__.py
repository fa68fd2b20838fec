"""Pulls from Debian's docker-registry behind nginx."""
