"""The roles and bindings that every cluster starts with.

cluster_roles, controller_roles, namespaced_roles  the roles, as tables
policy                                             makes API objects from the tables
reconcile                                          brings the stored objects up to date
"""
