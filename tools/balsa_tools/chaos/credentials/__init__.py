"""What the faults `token-renew` and `secret-renew` know about the credentials of pods.

mounts.py        how a pod gets its tokens and Secrets, and whether a tool restarts it when they change (pure)
presented.py     what the tokens that a pod has presented say about it (pure)
certificates.py  finds certificates in Secrets, and issues them again (pure)
served.py        which Secrets pods use, and which certificates of those they present on the wire
renewals.py      has the supervisor hold a renewal, and reads what nodes and API servers have noted
"""
