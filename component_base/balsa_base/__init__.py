"""What all of Balsa's processes share. It knows nothing of certificates, the store or Kubernetes.

program/    what every program has: flags, logs, health, metrics, waits, and the care of its memory
encodings/  YAML, protobuf, durations and compression
transport/  TLS, HTTP/1.1, HTTP/2 and the frames of channels
"""
