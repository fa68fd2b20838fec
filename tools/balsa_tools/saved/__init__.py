"""A prepared cluster as one file: `balsa save` writes it, and `balsa up --from` starts a new cluster from it.

file     the format, and its checks
objects  which objects go into the file, and what they become in another cluster (pure)
checks   what an object must be before it enters the new store (pure)
save     collect objects, volumes and images; `freeze` holds the pods still meanwhile
own_part the part of the file with the user's own keys, leases, users and roles
load     write them into a new state directory, before its processes start
backup   read a store backup, and adapt its objects to a cluster
restore  `balsa up --from` with a store backup, for a new cluster or for an existing one
"""
