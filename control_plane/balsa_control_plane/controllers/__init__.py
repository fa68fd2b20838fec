"""The control loops of kube-controller-manager: one file each, listed in `registry.py`.

A file holds a pure plan (what to write, given what the informers show and the time) and a thin loop around it.

the process       main, manager, registry, context, credentials, controller (the base class), time_skip/,
                  kubernetes_names
workloads         deployment/, replicaset, statefulset/, daemonset/, job/, cronjob/, podautoscaler/, disruption
nodes             node_lifecycle with node_zones, node_ipam, taint_eviction, ttl
services          endpoints, endpointslice, endpointslice_mirroring, service_cidr, ingress_class
storage, devices  volumes/, resourceclaim/, device_taint_eviction/, storage_version_migrator
clean-up          garbage_collector/, namespace, pod_gc, ttl_after_finished, legacy_token_cleaner
security          serviceaccount, serviceaccount_token, root_ca, certificates/, bootstrap_tokens,
                  clusterrole_aggregation
policy            resource_quota with quota_tally, validatingadmissionpolicy_status
status helpers    interim_status, teardown
pod helpers       pods, pod_control, batch, expectations, ownership, owner_scales, revisions, node_fit, eviction
endpoint helpers  service_backends, service_follower, endpoint_packing, topology_hints, trigger_times
other helpers     applying, discovery, finalizers, go_text, hashes
"""
