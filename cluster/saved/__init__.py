"""A prepared cluster as one file: `balsa save` writes it, and `balsa up --from` starts a new cluster from it.

file     the format, and its checks
objects  which objects go into the file, and what they become in another cluster (pure)
save     collect objects, volumes and images; `freeze` holds the pods still meanwhile
load     write them into a new state directory, before its processes start
"""
