# The machine's load decides which rate meets the manual's target, so the search has an easy target and a low limit.
cd examples/store-replicas
example guides/benchmarking:109
eventually /work/results/ balsa store get --prefix /work/results/
example guides/benchmarking:117 service.yaml 'service.yaml --seconds 3'
example guides/benchmarking:123 p99=20ms 'p99=5s --max-rate 200 --seconds 1'
printed 'sustain at least'
block reference/workload-files:6 >written.yaml
balsa bench written.yaml --seconds 1
balsa down --delete
example guides/benchmarking:134 '--scale 10' '--scale 10 --seconds 1 --repeat 1'
test -s service.html
