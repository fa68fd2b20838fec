"""CoreDNS' configuration, as far as people use it to add names: the plugins hosts, rewrite, template and forward.

A cluster with the usual Corefile loads only the last two.
"""
