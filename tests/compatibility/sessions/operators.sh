# operator KIND writes crd.yaml with that kind, and handlers.py with an operator that makes its objects ready.
operator() {
  cat >crd.yaml <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ${1,,}s.example.com}
spec:
  group: example.com
  names: {kind: $1, plural: ${1,,}s}
  scope: Namespaced
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
END
  cat >handlers.py <<END
import kopf

@kopf.on.event("${1,,}s")
def make_ready(patch, status, **_):
    if "conditions" not in status:
        patch.status["conditions"] = [{"type": "Ready", "status": "True"}]
END
}

operator Shop
cp handlers.py shop.py
echo '{"apiVersion": "example.com/v1", "kind": "Shop", "metadata": {"name": "db"}}' >shop.yaml
invariants=$(block guides/operators:86 'PersistentVolumeClaim/data-*' 'Shop/d*' StatefulSet Shop | tr '\n' ' ')
example guides/operators:6 '--scenario shop.yaml' "--scenario shop.yaml --only kill@1 $invariants"
{ echo 'import pytest'; block guides/operators:108 'budget="5m"' 'budget="5m", only="kill@1"'; } >test_shop.py
python -m pytest -q test_shop.py

operator Widget
mkdir deploy
mv crd.yaml deploy/
echo '{apiVersion: example.com/v1, kind: Widget, metadata: {name: w1}}' >examples/widget.yaml
kubectl create deployment web --image=balsa.internal/host --dry-run=client -o yaml -- sleep 3600 >deploy.yaml
block guides/testing:63 >test_widgets.py
{
  echo 'import pytest'
  echo '@pytest.fixture(autouse=True)'
  echo 'def web(balsa_cluster): balsa_cluster.apply("deploy.yaml")'
  block guides/testing:98
} >test_with_faults.py
python -m pytest -q test_widgets.py test_with_faults.py
block guides/testing:118 | python -
