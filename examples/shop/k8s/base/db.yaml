apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: db
spec:
  serviceName: db
  selector:
    matchLabels: {app: db}
  template:
    metadata:
      labels: {app: db}
    spec:
      containers:
        - name: db
          image: balsa.internal/host # your machine's python3; the image python:3-alpine works too
          # BALSA_VOLUMES is set only where pods have no namespaces, and nothing can be mounted.
          command: [sh, -c, 'exec python3 "$BALSA_VOLUMES/srv/shop/app/db.py"']
          ports: [{name: http, containerPort: 8080}]
          readinessProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 1
          resources:
            requests: {cpu: 10m, memory: 32Mi}
          volumeMounts:
            - {name: app, mountPath: /srv/shop/app}
            - {name: data, mountPath: /srv/shop/data}
      volumes:
        - {name: app, configMap: {name: app}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Mi}
---
apiVersion: v1
kind: Service
metadata:
  name: db
spec:
  selector: {app: db}
  ports: [{name: http, port: 8080, targetPort: http}]
