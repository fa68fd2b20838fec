#!/bin/sh
# Changes the key during a long poll, which has to answer with the new value.
value=$(date +%s%N)
(sleep 1 && etcdctl --user root:secret put /config/greeting "$value" >/dev/null) &
curl -fsS -m 10 http://127.0.0.1:8080/next | grep -q "$value"
