"""`balsa logs` over many: the logs of pods, also of ended ones, and of the cluster's own processes, in the order of
time. They are read from the state directory, so that they can be read when the cluster is down. Those of
other machines come through the API."""
