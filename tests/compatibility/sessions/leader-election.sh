cd examples/leader-election
upgrade_step 'A container whose image cannot be pulled now waits.'
example guides/leader-election:11 'balsa up' "balsa up --pull=off $SMALL"
example guides/leader-election:43
# The pause hits the leader between its check and its write only most of the time.
printed 'replay: '
example guides/leader-election:69

block guides/store-from-pods:22 | kubectl apply -f -
example guides/store-from-pods:8
eval "$(balsa env)"
example guides/store-from-pods:97
