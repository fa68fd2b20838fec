"""Container runtimes behind one interface shaped like CRI: `process` is our own, `cri` speaks to containerd."""
