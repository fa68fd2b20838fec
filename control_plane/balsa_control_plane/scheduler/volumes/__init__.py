"""Volume binding: which PersistentVolumes the claims of a pod can have on a node.

binding    matches claims with volumes, for one node
storage    the claims, volumes and classes that the scheduler knows
migration  maps in-tree volume types to their CSI drivers
"""
