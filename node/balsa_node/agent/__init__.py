"""The node agent: what the kubelet does, for one node.

the process       main, flags, options, parts, errors, times; agent wires it, with networking and storage
the Node          node_object, own_node, node_status (with its Lease), machine, node_size, node_limits,
                  chaos_cordon; eviction/
all pods          manager, static_pods, admission, path_names, sysctls, unsupported (fields), not_isolated
                  (what needs namespaces), node_shutdown, kept_access (what outlasts a setting)
one pod           pod_worker runs the loop: pod_observer builds a view, pod_state decides, and pod_ground (volumes
                  and sandbox), start_queue, starter and stopper act. Their rules: pod_spec, restart, rounds
                  (restart rules), termination, outcome
a container's     container_config, environment, env_file, downward, confinement (security context), run_as, qos,
configuration     dns, hostnames; resize and resizer change it in place
API objects       objects and references (ConfigMaps and Secrets), tokens, pod_certificates; volumes/
images            image_pulls, image_keeper (garbage collection), image_flags
probes and hooks  probes, probe_state, settling, hooks, handlers, http_get, grpc_health
pod status        pod_status, pod_phase, pod_conditions, container_status, waiting_events; status_manager and
                  status_patch write it, and pod_deletion ends the object
logs              container_files, cri_log, log_request, log_reader, ended_logs
the kubelet API   server, access (authentication and authorization), configz; streaming/
its figures       metrics, pod_metrics, stats and stats_provider, resource_metrics, cadvisor with container_usage
drivers           plugins/ (CSI, device plugins, DRA), dynamic_resources
another process   dns_standby answers DNS while agents are away
"""
