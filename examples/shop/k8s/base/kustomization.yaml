apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [db.yaml, orders.yaml, shop.yaml, ingress.yaml]
configMapGenerator:
  - name: app
    files: [app/db.py, app/orders.py, app/serving.py, app/shop.py]
