apiVersion: apps/v1
kind: Deployment
metadata: { name: shop }
spec:
  selector:
    matchLabels: { app: shop }
  template:
    metadata:
      labels: { app: shop }
      annotations: { balsa.dev/quick-stop: "true" } # httpd has no handler for SIGTERM
    spec:
      containers:
        - name: shop
          image: shop:dev
          securityContext:
            appArmorProfile: { type: RuntimeDefault }
          resources:
            requests: { cpu: 50m }
            limits: { memory: 64Mi, cpu: 500m }
---
apiVersion: v1
kind: Service
metadata: { name: shop }
spec:
  type: NodePort
  selector: { app: shop }
  ports:
    - { port: 80, targetPort: 8080, nodePort: 30080 }
