"""The scheduler's plugins, one file each under kube-scheduler's name, listed in `registry`."""
