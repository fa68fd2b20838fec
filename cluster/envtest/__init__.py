"""Stand-ins for the two programs that controller-runtime's envtest starts.

assets     the directory with the scripts `etcd` and `kube-apiserver`, which `balsa envtest` prints
programs   what those scripts run
"""
