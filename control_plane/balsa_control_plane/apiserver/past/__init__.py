"""Serves the API, read-only, over a past state: an etcd snapshot, or the cluster as it was at some moment."""
