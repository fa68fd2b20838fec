printf 'test-e2e:\n\t$(or $(KIND),true) get clusters\n\tkubectl get nodes\ntest:\n\t$(TEST_ASSET_ETCD) --help\n\ttest -x $(TEST_ASSET_KUBE_APISERVER)\n' >Makefile
example guides/ci:6
printed 'node-1 +Ready'
mkdir manifests
echo '{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "Not_A_Name"}}' >manifests/bad.yaml
example guides/ci:56 'balsa run' 'fails balsa run'
printed 'is invalid'
program go 'kubectl get nodes'
example guides/testing:104
program go '"$KUBEBUILDER_ASSETS/etcd" --help; test -x "$KUBEBUILDER_ASSETS/kube-apiserver"'
example guides/testing:115
example guides/testing:128

echo '{kind: Cluster, apiVersion: kind.x-k8s.io/v1alpha4}' >kind.yaml
mkdir hack
printf '#!/bin/sh\nkind get clusters\n' >hack/setup.sh
chmod +x hack/setup.sh
example guides/from-kind:6 'balsa kind load' '# balsa kind load'
printed '^dev$'
kind get kubeconfig --name dev >kind.yaml
example guides/benchmarking:267 'api-create' 'api-create --seconds 0.5' \
  'balsa bench api-create --seconds 0.5 --compare' "balsa up $SMALL; balsa bench api-create --seconds 0.5 --compare"
kind delete cluster --name dev
