# described checks the cluster file on standard input.
described() {
  cat >described.yaml
  balsa up --dry-run -f described.yaml
}
mkdir -p k8s/overlays/dev web build data seed charts/postgres
echo '{apiVersion: v1, kind: ConfigMap, metadata: {name: a}}' | tee k8s/a.yaml >k8s/overlays/dev/a.yaml
echo 'FROM scratch AS run' | tee web/Dockerfile >web/Dockerfile.dev
echo '{apiVersion: v2, name: postgres, version: 1.0.0}' >charts/postgres/Chart.yaml
touch dev.yaml build/shop.tar ~/.npmrc
export NPM_TOKEN=token
block guides/building:11 | described
block guides/building:94 | described
block guides/cluster-file:6 | described
block guides/cluster-file:56 | described
block guides/cluster-file:80 | described
block guides/cluster-file:99 | described

example reference/configuration:10
example reference/configuration:96
kubectl --kubeconfig .balsa/kubeconfig get nodes
eventually '"verb"' cat audit.log
example guides/clusters:67
balsa down --delete --name copy
example reference/configuration:22
example reference/nodes:11

# Kubernetes' own programs are not installed. These check that the files in their flags exist.
for name in kube-scheduler kube-apiserver kube-controller-manager; do
  program $name 'for flag; do [[ $flag != *=/* ]] || test -s "${flag#*=}"; done'
done
(
  example guides/other-components:116
  example guides/other-components:125
  example guides/other-components:137
  example guides/other-components:158
  example guides/other-components:187 'balsa node' 'fails balsa node'
  printed FILE
)
balsa down --delete
(example guides/building:149 '--registry' "--registry $SMALL")
example guides/clusters:10 'balsa up' "balsa up $SMALL" 'balsa ls' 'balsa status --name shop; balsa ls'
