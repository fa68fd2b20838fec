"""The local cloud provider, which simulates a cloud on this machine."""
