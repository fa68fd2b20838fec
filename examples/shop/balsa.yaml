ports: ["8080:80"] # localhost:8080 leads to the Ingress
manifests: [k8s/overlays/dev]
