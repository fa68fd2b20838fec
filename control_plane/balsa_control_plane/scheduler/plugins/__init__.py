"""The scheduler's plugins, one file each under kube-scheduler's name, listed in `registry`.

the queue        priority_sort, scheduling_gates
nodes            node_name, node_unschedulable, node_affinity, node_ports, node_declared_features, taint_toleration,
                 image_locality
resources        node_resources_fit, node_resources_balanced_allocation, dynamic_resources; resource_scores has
                 shared arithmetic
other pods       inter_pod_affinity, pod_topology_spread
volumes          volume_binding, volume_restrictions, volume_zone, node_volume_limits
after filtering  default_preemption, default_binder
Balsa's own      gang_scheduling, data_locality, interference, deadline_preemption
"""
