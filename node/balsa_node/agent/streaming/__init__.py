"""exec, attach and port-forward of the kubelet API: streams of pods over WebSocket and SPDY/3.1."""
