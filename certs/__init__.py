"""Certificates, keys and kubeconfig files: everything that says who a process is."""

from balsa_compat import hook

hook.install()  # the names of earlier releases
