"""`balsa logs`: show the logs of pods, ended ones included, and of the cluster's own processes, merged by time.

They are read from the state directory, so that they can be read when the cluster is down. Those of other machines
come through the API.

selection     resolves the names and flags of the command
sources       finds the log files; `attempts` finds that of a container's previous run
remote        fetches the logs of pods on other machines
lines         reads and follows one log
merge         prints several logs in the order of time
process_logs  prints the log of a single process
"""
