"""The supervisor: the background process that starts, restarts and stops every other process of a cluster.

main           its set-up and teardown: the systemd `scope`, the cluster's `network`, the listening sockets
finder         the process outside a rootless cluster's user namespace that names the store's clients
joined         the supervisor of a machine that has joined a cluster
loop           its event loop and periodic checks; `log_rotation` bounds the logs
shutdown       its signals, and the orderly stop of all processes
restarts       its state; starts, and restarts with backoff
replacements   replace the processes that differ from the plan
handover       give back the Lease of a leader that has died
answers        answer the control socket
succession     how it is replaced itself: by its `standby` when it is killed, by new code with its `record`
requests       check what comes through the control socket
listeners      sockets that it holds for nodes and the ingress controller
reserves       spare descriptors, budgets and the limit on processes, for a host that runs out of something
watchdog       find the processes that hang
rolling        replace processes one at a time, as its client; `restart_lock` makes machines take turns
spawn          start a process that any supervisor can hold
fork, heap     start a component as a fork that shares the supervisor's imported code
titles         the command line that `ps` shows of each process
autoscale      the number of API servers, by their CPU load
renewal        renew certificates before they expire
owner          delete a cluster when the process that owns it exits
store_members  refuse to start a store that has lost its data
"""
