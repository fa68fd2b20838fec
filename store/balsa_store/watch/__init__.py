"""Watches: which watcher gets which event, from which revision. Pure.

hub     delivers changes to watchers, and lets those that are behind catch up from history
ranges  finds the watched ranges that may contain a key
stream  watch specifications, batches of events, and the outbox of a connection
"""
