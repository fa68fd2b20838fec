printf 'test-e2e:\n\t$(or $(KIND),true) get clusters\n\tkubectl get nodes\ntest:\n\t$(TEST_ASSET_ETCD) --help\n\ttest -x $(TEST_ASSET_KUBE_APISERVER)\n' >Makefile
balsa run --artifacts failed -- make test-e2e >nodes.txt
grep -E 'node-1 +Ready' nodes.txt
example guides/testing:10 COMMAND 'etcdctl put a b'
printed '^OK$'
balsa run --store-only --port 2379 --plain-http -- curl -fsS http://127.0.0.1:2379/health
mkdir manifests
echo '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "Not_A_Name"}}' >manifests/bad.yaml
example guides/testing:219 'balsa run' 'fails balsa run'
printed 'is invalid'
program go 'kubectl get nodes'
balsa run -- go test ./...
program go '"$KUBEBUILDER_ASSETS/etcd" --help; test -x "$KUBEBUILDER_ASSETS/kube-apiserver"'
example guides/testing:132
example guides/testing:143

echo '{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4}' >kind.yaml
mkdir hack
printf '#!/bin/sh\nkind get clusters\n' >hack/setup.sh
chmod +x hack/setup.sh
example guides/from-kind:6 'balsa kind load' '# balsa kind load'
printed '^dev$'
kind get kubeconfig --name dev >kind.yaml
example guides/benchmarking:268 'api-create' 'api-create --seconds 0.5' \
  'balsa bench api-create --seconds 0.5 --compare' "balsa up $SMALL; balsa bench api-create --seconds 0.5 --compare"
kind delete cluster --name dev
