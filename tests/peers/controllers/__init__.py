"""Generated scenarios for Balsa's controllers and scheduler, beside kube-controller-manager and kube-scheduler.

`drawing` and `placement` make a list of steps from a seed, `actor` takes them on one side and plays the kubelets,
`mirror` follows that side's objects, and `playing` compares the two sides after each step and shrinks
what differs.
"""
