"""Observes which pods call which, from their packets and sockets. Nothing of it runs outside a run.

capture.py    the process that reads packets on each node, and the sockets of pods
packets.py    parses both (pure)
directory.py  says what an address or a DNS name belongs to (pure)
graph.py      keeps the calls of each pod (pure)
stalls.py     measures how long a pod waits on one connection (pure)
observer.py   feeds the graph during a run
"""
