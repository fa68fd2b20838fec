"""Volume binding: which PersistentVolumes the claims of a pod can have on a node."""
