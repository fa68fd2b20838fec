"""Deploys what a cluster file lists to a running cluster, and checks whether the application answers.

converge     the order of the steps; `converge` is the way in
inventory    applied.json: what `balsa up` has applied from each file, and whether it has made it
applying     apply manifests, and replace the objects that cannot be changed
releases     install and upgrade Helm's releases; `helm` runs that program
pruning      delete what a file no longer has
losses       what a deletion would take with it; nothing that holds data goes without the user's consent
hindered     which workloads this machine keeps from running
answers      which URLs answer, and why the others do not
"""
