"""The agent that runs on every machine of a multi-machine cluster.

main         flags and wiring
nodes        what Node objects say about machines (pure)
servers      on a control-plane machine: which others there are
enrolment    on a control-plane machine: admits machines, certifies them, and lets them leave
reachability on the first machine: whether VXLAN still passes to each joined one (pure)
image_server on a control-plane machine: serves its loaded and built images
membership   on a joined machine: its record, and its requests for certificates
image_proxy  on a joined machine: the socket at which its node asks for those images
"""
