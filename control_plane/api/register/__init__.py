"""The register of the differences from Kubernetes that Balsa warns of.

Each difference is declared once, with its ID, its warning, and Kubernetes' refusal if there is one. The manual's
table is generated from these declarations. To add a difference, declare it in the fitting module, and pass its
`warning()` to `ctx.warn` or `request.warn` before the request has any effect.

difference         the types, and `report`, through which every warning of the API server goes
requests, routes, patches, custom_resources    what the API server accepts, and refuses under the strict setting
components, nodes  what the controllers and the nodes do differently
"""
