"""CoreDNS' configuration, as far as people use it to add names: the plugins hosts, rewrite, template and forward.

    syntax.py    a Corefile and its imports -> directives (pure)
    reading.py   directives -> server blocks, and warnings about the rest (pure)
    rewrite.py   the plugin rewrite (pure)
    hosts.py     the plugin hosts (pure)
    template.py  the plugin template, and records.py its records (pure)
    blocks.py    the way of a question through its server block (pure)
    route.py     the result of that, for the resolver
    follower.py  watches the two ConfigMaps, keeps the last good Corefile, and reports in events

A cluster with the usual Corefile loads only the last two.
"""
