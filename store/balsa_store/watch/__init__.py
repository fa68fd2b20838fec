"""Watches: which watcher gets which event, from which revision. Pure."""
