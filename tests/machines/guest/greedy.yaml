apiVersion: v1
kind: Pod
metadata: { name: greedy }
spec:
  restartPolicy: Never
  containers:
    - name: greedy
      image: shop:dev
      command: [/busybox, dd, if=/dev/zero, of=/dev/null, bs=100M]
      resources:
        limits: { memory: 32Mi }
