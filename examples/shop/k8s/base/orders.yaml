apiVersion: apps/v1
kind: Deployment
metadata:
  name: orders
spec:
  replicas: 2
  selector:
    matchLabels: {app: orders}
  template:
    metadata:
      labels: {app: orders}
    spec:
      containers:
        - name: orders
          image: balsa.internal/host # your machine's python3; the image python:3-alpine works too
          # BALSA_VOLUMES is set only where pods have no namespaces, and nothing can be mounted.
          command: [sh, -c, 'exec python3 "$BALSA_VOLUMES/srv/shop/app/orders.py"']
          ports: [{name: http, containerPort: 8080}]
          readinessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: app, mountPath: /srv/shop/app}
      volumes:
        - {name: app, configMap: {name: app}}
---
apiVersion: v1
kind: Service
metadata:
  name: orders
spec:
  selector: {app: orders}
  ports: [{name: http, port: 8080, targetPort: http}]
