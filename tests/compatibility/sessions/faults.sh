example guides/restarts:113 'balsa up' 'balsa up --apiservers 1 --controller-managers 1 --schedulers 1'
example guides/restarts:145
balsa resume node-2

example guides/restarts:11
balsa kill store-1 --for 30s --no-wait
balsa resume store
example guides/restarts:37 5s 2s
balsa kill store --leader --signal TERM --wait
example guides/restarts:158
balsa chaos heal
example reference/faults:10
example reference/faults:186
example reference/faults:222
balsa pause store-1 store-2
fails balsa why deployment/web >why.txt 2>&1
grep 'The store has no majority' why.txt
balsa resume store
balsa up

example guides/dashboard:6 'balsa dashboard' 'balsa dashboard >dashboard.log 2>&1 &'
eventually 'login=' cat dashboard.log
kill $!
example guides/chaos:100 'balsa chaos' 'env --default-signal=INT balsa chaos >observed.log 2>&1' --observe '--observe &'
eventually Observing cat observed.log
kill -INT $!
wait $!

kubectl delete deployment web
kubectl create deployment web --image=balsa.internal/host --replicas=2 -- python3 -m http.server 8080
kubectl create service nodeport web --tcp=8080 --node-port=30080
eventually 'Directory listing' curl -sS http://127.0.0.1:30080/
example guides/chaos:61 '--minutes 5' "--rounds 1 --rest 1s --fault 'kill store leader'"
example guides/chaos:67 for=20s 'for=1s' 'balsa chaos' 'balsa chaos --rounds 3 --order listed --rest 1s'
printf 'def orders_add_up(*_): pass\ndef no_order_is_lost(*_): pass\n' >checks.py
block guides/chaos:118 'minutes: 10' 'rounds: 1' 'rest: 5s' 'rest: 1s' 20s..90s 1s..2s /health / ok Directory >chaos.yaml
balsa chaos -f chaos.yaml

kubectl create namespace shop
kubectl create deployment web -n shop --image=balsa.internal/host --replicas=2 -- sleep 3600
kubectl rollout status -n shop deployment/web
program smoke-test.sh true
cp .venv/bin/smoke-test.sh .
example guides/chaos:31 ' -- ' " --fault 'pod-kill app=web' -- "
