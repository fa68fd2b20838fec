"""Serves the API, read-only, over a past state: an etcd snapshot, or the cluster as it was at some moment.

state         the interface of a past state: keys, and the values that they had
snapshot      the state in a snapshot file; only an index is loaded
kept          a state from the journal
sources       opens the states of a snapshot or of a journal
client, feed  stand in for the store's client and its watch
gate          refuses writes, and requests that need a running cluster
view          one apiserver over one state, without any background activity
views         routes a request to its view
readers       identifies the user by the reader's own kubeconfig
main          the process: a TLS socket for kubectl, and a control socket for `balsa open` and `balsa at`
"""
