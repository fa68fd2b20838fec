"""Stand-ins for the two programs that controller-runtime's envtest starts.

assets     the directory with the scripts `etcd` and `kube-apiserver`, which `balsa envtest` prints
programs   what those scripts run
flags      which of the API server's flags are passed on, ignored or refused, by `apiserver_flags`
failures   how the user learns why a program did not start
children   the controllers, the scheduler and the simulated nodes, as processes
"""
