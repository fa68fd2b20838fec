"""VXLAN between the fabrics of a cluster's machines, as flannel has it."""
