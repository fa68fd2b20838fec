"""CustomResourceDefinitions: kinds that users define, served like built-ins.

definition.py    validates a CustomResourceDefinition: names, versions, columns; with conversion_rules.py
schema_rules.py  validates its schemas; with structural.py, and cel_checks.py and costs.py for their CEL rules
naming.py        which names are accepted, the conditions, the stored versions (pure)
approval.py      the approval that groups of the Kubernetes community need (pure)
cleanup.py       the steps of a definition's deletion (pure)
kind.py          one version of a custom resource, as the generic handlers use it (pure). It decodes with prune.py,
                 defaulting.py, objectmeta.py and numbers.py; validates with compiled.py, validate.py,
                 number_rules.py, listtypes.py and correlation.py; evaluates CEL with rules.py, rule.py, places.py
                 and field_paths.py; prints with columns.py and jsonpath.py; and scales with scale.py
served.py        turns a definition into the resources that are served (pure)
openapi.py       their OpenAPI documents (pure)
schemas.py       their schemas, parsed while in use
conversion.py    converts between versions, by renaming or through webhook.py
follower.py      keeps every replica's registry in line with the definitions in the store
controller.py    writes the conditions, and deletes the instances of a deleted definition through instances.py
parts.py         puts the parts together

The schemas are walked as they were written (dicts): a large definition costs its own size and no more.
"""
