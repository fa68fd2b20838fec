upgrade_step 'A container whose image cannot be pulled now waits.'
example guides/losing-a-node:5 'balsa up' 'balsa up --pull=off --apiservers 1 --controller-managers 1 --schedulers 1'
example guides/losing-a-node:53
balsa resume node-2

example guides/restarts:10
example guides/restarts:41
balsa resume store
example guides/restarts:61 5s 2s
example guides/restarts:72
example guides/restarts:158
balsa chaos heal
example reference/faults:9
example guides/dashboard:56
balsa chaos heal
example reference/faults:162
example reference/faults:207
example guides/troubleshooting:71 'balsa why' 'fails balsa why'
printed 'The store has no majority'
balsa resume store
balsa up

example guides/dashboard:6 'balsa dashboard' 'balsa dashboard >dashboard.log 2>&1 &'
eventually 'login=' cat dashboard.log
kill $!
example guides/chaos:31 'balsa chaos' 'env --default-signal=INT balsa chaos >observed.log 2>&1' --observe '--observe &'
eventually Observing cat observed.log
kill -INT $!
wait $!

kubectl delete deployment web
kubectl create deployment web --image=python:3 --replicas=2 -- python3 -m http.server 8080
kubectl create service nodeport web --tcp=8080 --node-port=30080
eventually 'Directory listing' curl -sS http://127.0.0.1:30080/
example guides/chaos:54 '--minutes 5' "--rounds 1 --rest 1s --fault 'kill store leader'"
example guides/chaos:60 for=20s 'for=1s' 'balsa chaos' 'balsa chaos --rounds 3 --order listed --rest 1s'
printf 'def orders_add_up(*_): pass\ndef no_order_is_lost(*_): pass\n' >checks.py
block guides/chaos:148 'minutes: 10' 'rounds: 1' 'rest: 5s' 'rest: 1s' 20s..90s 1s..2s /health / ok Directory >chaos.yaml
balsa chaos -f chaos.yaml

kubectl create namespace shop
kubectl create deployment web -n shop --image=busybox --replicas=2 -- sleep 3600
kubectl rollout status -n shop deployment/web
program smoke-test.sh true
cp .venv/bin/smoke-test.sh .
example guides/chaos:80 ' -- ' " --fault 'pod-kill app=web' -- "
