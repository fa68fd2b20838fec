"""What plain clients notice of a fault, for the tests of the supervisor and for bench/failover.

clients.py     writers, readers, watches and HTTP clients, none of which sends a request twice
balsa.py       a default cluster with a web server, and its faults
trials.py      tries faults under the clients' load, and counts the failures

The matrix of kills, which tests/e2e/test_kill_matrix.py runs:

matrix.py      the cases, and what a client may notice in each
user.py        that client, which shares no code with Balsa
stage.py       plays a case on a cluster
verdict.py     checks it
"""
