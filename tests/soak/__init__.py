"""An hour of work on one cluster, after which nothing may have grown: `make soak`."""
