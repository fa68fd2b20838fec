store-for-pods: true # publishes the store's address and credentials to the namespace default
manifests: [k8s]
