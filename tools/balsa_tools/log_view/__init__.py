"""`balsa logs`: show the logs of pods, ended ones included, and of the cluster's own processes, merged by time.

They are read from the state directory, so that they can be read when the cluster is down. Those of other machines
come through the API.
"""
