balsa up --store-only
example guides/benchmarking:13 '--seconds 1' '--seconds 0.3'
example guides/benchmarking:143
example guides/benchmarking:171 '--seconds 2 --repeat 6' '--seconds 0.3 --repeat 2'
balsa bench store-put --with-etcd --fault 'kill store leader' --rate 100 --clients 300 --seconds 6 --repeat 1
balsa bench store-put --seconds 0.2 --repeat 2 --save main.json
# The machine's load decides how the two runs compare.
example guides/benchmarking:212 '--seconds 1 --repeat 6' '--seconds 0.2 --repeat 2' 10% 99%
example guides/benchmarking:200 ../release/.venv/bin/balsa .venv/bin/balsa '--repeat 6' '--seconds 0.2 --repeat 2' 10% 99%
balsa down --delete
example guides/benchmarking:248 1000 "3 $SMALL" 30000 30
test -s load.html
