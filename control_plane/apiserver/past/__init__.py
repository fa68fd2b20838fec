"""The API over a state that does not change any more: an etcd's snapshot, or the cluster as it was at some moment.

state       what such a state is: keys, and the values that they had
snapshot    the state in a snapshot file; nothing is loaded but an index
client, feed   what the apiserver's parts have in place of a store and its watch
gate        what is refused: changes, and whatever would need the cluster to run
view        one apiserver over one state, without anything that acts by itself
readers     who reads: the user of the reader's own kubeconfig
main        the process: a TLS socket for kubectl, and a control socket for `balsa open` and `balsa at`
"""
