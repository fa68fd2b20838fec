#!/bin/sh
# Places an order, and checks that the program has counted each order once.
arrives /orders/latest || exit
placed=$(etcdctl get /orders/latest -w fields | sed -n 's/^"Version" : //p')
counted=$(curl -fsS -m 2 http://127.0.0.1:8080/ | cut -d ' ' -f 1)
[ "$counted" = "$placed" ] && exit
echo "$placed orders were placed, and the program has counted $counted."
exit 1
