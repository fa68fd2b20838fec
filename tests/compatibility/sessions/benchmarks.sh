balsa up --store-only
example guides/benchmarking:15 '--seconds 1' '--seconds 0.3'
example guides/benchmarking:124
example README:92 '--seconds 2 --repeat 6' '--seconds 0.3 --repeat 1'
example guides/benchmarking:158 '--seconds 2 --repeat 6' '--seconds 0.3 --repeat 2'
example guides/benchmarking:181 '--clients 300' '--clients 300 --seconds 6 --repeat 1'
balsa bench store-put --seconds 0.2 --repeat 2 --save main.json
# The machine's load decides how the two runs compare.
example guides/benchmarking:208 '--seconds 1 --repeat 6' '--seconds 0.2 --repeat 2' 10% 99%
balsa down --delete
example guides/benchmarking:248 1000 "3 $SMALL" 30000 30
test -s load.html
