"""API Priority and Fairness: decides which request is served next when more arrive than can be served at once.

A FlowSchema assigns a request to a priority level, and to a flow within it. A PriorityLevelConfiguration says how
many seats the level has, how many it lends and borrows, and whether a request that finds no seat is queued or
rejected. Each flow is dealt a hand of queues (shuffle sharding), and the queues of a level are served in virtual
time, so that a heavy flow delays itself and few others.

a request      fairness admits it; matching classifies it; estimate counts its seats; shuffle deals its queues;
               queueset queues it; retry_after says when a rejected one may return
the levels     levels holds their limits; demand measures their load; allocation divides the seats
background     controller, maintenance (the built-in objects)
observability  metrics, tallies, debug
wiring         parts
"""
