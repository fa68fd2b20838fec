"""The protocols of the etcd v3 API. Each decodes a request, calls the service and encodes the response.

protocols   grpc/, gateway/ (JSON), channel/ (for Balsa's own client), and http/ below the last two
shared      long_answers, call_metrics
monitoring  metrics, probes
"""
