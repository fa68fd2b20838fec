"""The workload `cluster-load`: Deployments and Services on simulated nodes, in the shape of Kubernetes' own load
test.
"""
