"""Container runtimes behind one interface shaped like CRI: `process` is our own, `cri` speaks to containerd.

interface  the interface, its types and its errors
process/   the built-in runtime
cri/       the client of CRI runtimes
beside     runs the built-in runtime beside another one, for the pods of a RuntimeClass
boot       keeps a node's boot ID
inherited  resets the process settings that containers must not inherit from a shell
leftovers  ends a node's pods without its agent
node_group limits the cgroup that holds all pods of a node
oom        kills a container as if it had run out of memory
pausing    pauses and resumes pods without their agent
secret_files  deletes the copies of Secrets that a node's ended pods have left
"""
