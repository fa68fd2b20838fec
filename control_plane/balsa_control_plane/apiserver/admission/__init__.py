"""Admission control: the plugins that change or reject a write. `chain.build_admission` puts them together.

chain                    all plugins, in the order in which they run
interface, plugin        the interface of a plugin, and its base class
plugins/                 the built-in plugins
webhooks/                mutating and validating admission webhooks
policies/                admission policies in CEL
pod_security_standards/  the checks of the plugin PodSecurity
resource_rules, scoping  match requests by resource and by label, for webhooks and policies
versions                 converts an object to the version that a webhook or policy asks for
priority_classes         the two built-in PriorityClasses
measuring                latency metrics
"""
