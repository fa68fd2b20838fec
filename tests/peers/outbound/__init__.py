"""The API server as a client, beside kube-apiserver: both call one backend, whose answers are drawn from seeds.

backend is that server; chains draws its certificates, and answers what it says. All run in a network namespace of
their own, since Kubernetes takes no endpoint on loopback.
"""
