#!/bin/sh
# Checks that the service answers, and that other nodes can see its heartbeat.
curl -fsS -m 2 http://127.0.0.1:8080/ >/dev/null || exit
for _ in $(seq 20); do
  etcdctl get --prefix --keys-only moleculer/discovery/beats/ | grep -q greeter-1 && exit
  sleep 0.25
done
echo "The node has no heartbeat in etcd."
exit 1
