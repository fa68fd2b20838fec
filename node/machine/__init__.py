"""The agent that every machine of a cluster with several runs.

main         flags and wiring
nodes        what Node objects say about machines (pure)
servers      on a control-plane machine: which others there are
enrolment    there: admits machines, certifies them, and lets them leave
reachability there: whether VXLAN still passes to each joined one (pure)
image_server   there: hands out its loaded and built images
membership   on a joined machine: its record, and its requests for certificates
image_proxy  on a joined machine: the socket at which its node asks for those images
"""
