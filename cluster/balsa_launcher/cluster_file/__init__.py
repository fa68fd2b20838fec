"""`balsa.yaml`: a cluster's settings, nodes, images and manifests. Its keys follow from `balsa_launcher.settings`.

reader       Balsa's own form; `read` is the way in
kind         what a configuration file of kind means here
kubeadm      the restrictions of access in such a file's patches
nodes        the list of nodes, with labels, taints and zones
description  the result
entries      YAML that knows its lines, so that an error names line and key
bounded      reads the files that it names, and refuses devices, named pipes and huge files
dockerignore which files of a build context are left out
instructions a Dockerfile's instructions with their lines (pure)
schema       the JSON schema, for editors
"""
