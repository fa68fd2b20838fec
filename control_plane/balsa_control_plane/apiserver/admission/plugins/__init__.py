"""One file per admission plugin; `chain` lists them.

namespaces    namespace_lifecycle, namespace_auto_provision
pod defaults  service_account, priority, runtime_class, default_toleration_seconds, extended_resource_toleration,
              always_pull_images, app_armor_profiles, pod_topology_labels
pod checks    pod_security, pod_node_selector, pod_resize, node_declared_features
nodes         node_restriction, remote_node_restriction, taint_nodes_by_condition
storage       default_classes (also of Ingresses), persistent_volume_claim_resize, storage_object_in_use_protection
limits        limit_ranger, resource_quota, event_rate_limit
permissions   rbac_escalation, certificates, device_admin_access, owner_references_permission_enforcement,
              policy_parameter_access, claim_status_access
"""
