"""What plain clients notice of a fault, for the tests of the supervisor and for bench/failover.

clients.py     writers, readers, watches and HTTP clients, none of which sends a request twice
balsa.py       a default cluster with a web server, and its faults
trials.py      tries faults under the clients' load, and counts the failures
"""
