"""Authorization: RBAC, the Node authorizer, webhooks and the static authorizers. `build_authorizer` puts them
together.

shared       interface, union, build, forbidden (the message of a refusal), rules_review
RBAC         rbac, rules, escalation; bootstrap/ has the default roles
Node         node
webhooks     webhook, conditions, selector_attributes
static       static (always allow, always deny, `system:masters`)
from a file  configuration, structured
"""
