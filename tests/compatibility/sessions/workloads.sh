example guides/ingress:6 'balsa up' 'balsa up --apiservers 1 --schedulers 1 --controller-managers 1 --nodes 1'
printed 'Directory listing'
example guides/ingress:28
example guides/ingress:38
example guides/ingress:63
for kind in Gateway HTTPRoute; do
  kubectl apply -f - <<END
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: ${kind,,}s.gateway.networking.k8s.io
  annotations: {api-approved.kubernetes.io: unapproved}
spec:
  group: gateway.networking.k8s.io
  names: {kind: $kind, plural: ${kind,,}s}
  scope: Namespaced
  versions:
  - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
END
done
kubectl wait --for=condition=Established crd --all
example guides/ingress:103
kubectl delete service/web
example reference/networking:28
example reference/networking:62
eventually 'apiserver_' example guides/monitoring:8
kubectl get events -A --field-selector reason=DiffersFromKubernetes
kubectl delete service/web deployment/web

example guides/installation:51 'curl ' 'curl --retry 20 --retry-delay 1 --retry-all-errors '
printed 'Directory listing'
example guides/installation:66
printed 'has all its 6 pods available'

kubectl get deployment web -o yaml | grep -v resourceVersion >web.yaml
sleep 1 # The times below are in whole seconds.
now=$(date +%T)
pod=$(kubectl get pods -l app=web -o jsonpath='{.items[0].metadata.name}')
example guides/time-travel:8 -10m -1s 14:05:30 "$now" -1h -1s
kubectl scale deployment web --replicas=2
kubectl create namespace shop
kubectl create configmap settings -n shop
example guides/time-travel:28 -10m "$now"
example guides/time-travel:44 'balsa history pod/web-1 --follow' "timeout 3 balsa history pod/$pod --follow || [ \$? = 124 ]"
balsa store snapshot save backup.db
example guides/time-travel:75
printed web-
kubectl rollout status deployment/web
pod=$(kubectl get pods -l app=web -o jsonpath='{.items[0].metadata.name}')
example guides/troubleshooting:44 14:05:30 "$now" \
  'balsa logs web-7d4b9 scheduler-1 -f' "timeout 3 balsa logs $pod scheduler-1 -f || [ \$? = 124 ]"
example guides/troubleshooting:6 'balsa why ' 'balsa why || [ $? = 1 ] '
example reference/machines:6
kubectl create deployment shop --image=balsa.internal/host -- sh -c 'echo cannot find DB_URL; exit 3'
eventually 'cannot find DB_URL' example guides/troubleshooting:16
kubectl delete deployment shop

mkdir volumes
example reference/volumes:67
block reference/volumes:19 | kubectl apply -f -
kubectl apply -f - <<END
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: copy}
$(block reference/volumes:55)
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Mi}}
END
example reference/images:171
eventually '^hello$' kubectl logs hello
mkdir build
example reference/images:194
example guides/several-machines:27
kubectl --kubeconfig alice.yaml get pods
kubectl create deployment coredns -n kube-system --image=coredns --replicas=0 || true
kubectl create configmap coredns -n kube-system || true
example reference/networking:106
kubectl create clusterrolebinding kubeadm:node-autoapprove-certificate-rotation --clusterrole=view || true
example reference/security:71
