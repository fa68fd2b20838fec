"""What `balsa kind` needs to stand in for kind (Kubernetes in Docker). `commands/kind.py` has its commands."""
