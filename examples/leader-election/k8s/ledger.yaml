apiVersion: apps/v1
kind: Deployment
metadata: {name: ledger}
spec:
  replicas: 2
  strategy: {type: Recreate} # so that replicas with and without fencing never run together
  selector:
    matchLabels: {app: ledger}
  template:
    metadata:
      labels: {app: ledger}
    spec:
      containers:
        - name: ledger
          image: balsa.internal/host # your machine's python3; the image python:3-alpine works too
          # BALSA_VOLUMES is set only where pods have no namespaces, and nothing can be mounted.
          command: [sh, -c, 'exec python3 -u "$BALSA_VOLUMES/srv/ledger/ledger.py"']
          envFrom:
            - configMapRef: {name: balsa-store}
          env:
            - {name: FENCING, value: "off"}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          volumeMounts:
            - {name: app, mountPath: /srv/ledger}
            - {name: store, mountPath: /var/run/secrets/balsa-store}
      volumes:
        - name: app
          configMap: {name: ledger}
        - name: store
          secret: {secretName: balsa-store}
