"""The `process` runtime: pods as plain processes in namespaces, with nothing installed.

    agent ── ProcessRuntime ──(socketpair)── spawner        one per agent, dies with it
                   │                             │ fork
                   └──(unix socket per pod)──── shim        one per pod, outlives the agent
                                                 │ clone
                                                 containers

The shim owns what must survive the agent: the processes, their logs and their exit codes.

the runtime   runtime, sandbox (a pod in memory), records (on disk), events, trash (background deletion)
the shim      shim/, shim_client
the node      node_client (its PID 1 and root), system_overlays (/etc and /usr), pod_mounts
launch spec   spec, with identity (user), limits (cgroups), mounts, volumes, etc_files, isolation, visible
              (what the machine's programs see) and seccomp/
volume_owners the owners of files in local volumes, when a node gains users
images        images, set_images, known_images, image_files
exec, attach  streaming, exec_output, pumps
"""
