ports: ["8080:80"]
images: [{name: "hello:dev", build: web}]
manifests: [k8s]
