cd examples/leader-election
example guides/leader-election:11 'balsa up' "balsa up $SMALL"
example guides/leader-election:43
# The pause hits the leader between its check and its write only most of the time.
printed 'replay: '
example guides/leader-election:69

block guides/using-the-store:130 | kubectl apply -f -
balsa up --store-for-pods
eval "$(balsa env)"
etcdctl role grant-permission balsa-pods readwrite /app/ --prefix
etcdctl role revoke-permission balsa-pods '' --from-key
