"""Balsa's protobuf codec beside Kubernetes' own Go types."""
