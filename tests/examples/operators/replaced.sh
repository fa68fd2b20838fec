#!/bin/sh
# Intermediate state, in a shell: an immutable ConfigMap is replaced, and only one that exists is ever replaced.

create() {
  kubectl create configmap "$1" --from-literal=size="$2" && kubectl annotate --overwrite shop "$1" created=yes
}

reconcile() {
  shop=$(kubectl get shop "$1" -o jsonpath='{.spec.size} {.metadata.annotations.created}') || return
  size=$(kubectl get configmap "$1" --ignore-not-found -o jsonpath='{.data.size}') || return
  set -- "$1" $shop
  if [ -n "$size" ] && [ "$size" != "$2" ]; then
    kubectl delete configmap "$1" --wait=false && create "$1" "$2"
  elif [ -z "$size" ] && { [ -z "$3" ] || [ "$REPAIRED" = 1 ]; }; then
    create "$1" "$2"
  elif [ -z "$3" ]; then
    kubectl annotate shop "$1" created=yes
  fi
}

while :; do
  kubectl get shops --watch -o jsonpath='{.metadata.name}{"\n"}' | while read -r name; do
    until [ -z "$name" ] || reconcile "$name"; do sleep 0.1; done # the 410 of a watch has no name
  done
done
