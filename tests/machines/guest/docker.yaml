# The machine's dockerd stands in for the image docker:dind, which also hands its cgroup's controllers down.
apiVersion: v1
kind: Pod
metadata: { name: docker }
spec:
  containers:
    - name: docker
      image: balsa.internal/host
      command: [sh, -ec]
      args:
        - |
          cd /sys/fs/cgroup
          mkdir init
          until echo +memory +cpu >cgroup.subtree_control; do
            for pid in $(cat cgroup.procs); do echo $pid >init/cgroup.procs || true; done
          done
          PATH=$PATH:/usr/sbin exec dockerd --data-root /data
      securityContext: { privileged: true }
      resources:
        limits: { memory: 512Mi }
      volumeMounts:
        - { name: data, mountPath: /data }
  volumes:
    - { name: data, emptyDir: {} }
