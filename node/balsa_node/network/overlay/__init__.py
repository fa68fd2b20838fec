"""VXLAN between the fabrics of a cluster's machines, as flannel has it.

peers     who is where, and which ranges lead there (pure)
device    the VXLAN device in the fabric, with its routes and its filter
relay     without root: carries the device's datagrams to and from the machine's own network
offloads  an interface's checksum and receive offloads
probe     whether the way to the first machine passes small and large packets
"""
