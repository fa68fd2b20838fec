"""The shim of the `process` runtime: one process for each pod, which starts and holds the pod's containers.

It uses only the standard library: these processes are many, so they are forked from one small interpreter that
never sees site-packages.

the process   spawner (forks shims), server (the loop), clients (its socket), probe (what the kernel allows)
the node      node_init (its PID 1), node_root (its files), machine_limits (sysctls that only root may set)
containers    container, processes, launch (between clone and exec), quick_stop
their files   rootfs, layers, host_view, kernel_files, copying
their limits  cgroups, memory_watch, capabilities, own_users (user namespaces), one_user
their output  logs, attachment, output_watch
"""
