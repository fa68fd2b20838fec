"""Tables that say which API fields Balsa's own nodes, proxy, ingress controller, provisioners and cloud support. A
field that is accepted and then ignored gives a test that passes here and a failure in production.

An unsupported field is reported by the component that would have acted on it, so there is no report where another
implementation serves the object. Tests compare the tables with the schemas, and with
docs/maintainers/small-differences.md.
"""
