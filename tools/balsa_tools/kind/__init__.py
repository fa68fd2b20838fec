"""What `balsa kind` needs to stand in for kind (Kubernetes in Docker). `commands/kind.py` has its commands.

command_line   kind's commands and flags, and their parser
usage          help texts and completion, from the same table
configuration  the settings of a new cluster, from kind's flags and file
clusters       which clusters `balsa kind` has made, and may delete
contexts       which kubeconfig gets the context kind-NAME
engine         images of the machine's Docker or Podman
placeholders   workloads without pods, for scripts that wait for kind's own
program        the `kind` that `balsa env --kind` puts on the PATH
"""
