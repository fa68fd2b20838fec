"""The two rules that find the target of a command. The command line, Python and the test kit share them.

clusters       which cluster is meant
stores         which store is meant, and with which credentials
cluster_store  those credentials, if the store is a cluster's
"""
