"""`balsa dashboard`: a page in the browser that shows the cluster live. It runs as long as the command does, and
costs nothing before.

    server.py     the addresses of the page, and who may use them
    guard.py      which requests come from the page itself; pure
    sessions.py   links, and who has used one; pure
    files.py      the page's own files, as they stand in static/
    rows.py       what the page shows of each object: a short row; pure
    board.py      all rows as they are now, what has changed, and who wants to know; pure
    follow.py     keeps the board equal to the API, by one watch for each kind
    machine.py    keeps it equal to the machine: processes, members of the store
    members.py    starts what asks the store again when that has other members
    raft.py       each member's Raft state when a page asks; cuts and heals links between members
    probe.py      probes the store while a page is open
    pulse.py      throughput, latency and gaps, from the probe's answers; pure
    incidents.py  kills, pauses and elections, from one look at the processes to the next; pure
    usage.py      what pods use, each and by node
    feed.py       the board to one page, and then its changes
    forward.py    single questions to the API, as the user; logs and terminals
    reach.py      who reaches a service
    applications.py  all that is wrong, and the URLs
    edits.py      changes to objects, with their differences and their undo

The API is asked with the credentials of whoever typed the command, so the page shows what kubectl would.
"""
