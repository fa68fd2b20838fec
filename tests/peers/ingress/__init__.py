"""The same generated traffic through the ingress controller's class nginx, and through nginx itself."""
