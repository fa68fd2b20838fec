"""A real Prometheus scrapes a cluster, and finds what the usual dashboards query."""
