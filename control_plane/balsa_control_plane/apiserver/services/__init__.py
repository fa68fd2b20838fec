"""Allocates the cluster IPs and node ports of Services. They are unique in the cluster, however many apiservers
run.

allocator                        allocates and releases them, in the Service's own transaction
ranges                           chooses a free address or port
fields, families                 what a Service's type and IP families require
repair                           brings the allocations in line with the Services
kubernetes_service, dns_service  the two built-in Services
"""
