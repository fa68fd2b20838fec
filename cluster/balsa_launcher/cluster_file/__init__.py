"""`balsa.yaml`: a cluster's settings, nodes, images and manifests. Its keys follow from
`balsa_launcher.settings`."""
