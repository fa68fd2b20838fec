# What the next release of Kubernetes has and Balsa's own has not, as `make kubernetes-api` names it.
#
#   built      Balsa behaves as that release does
#   missing    it is on by default there, and docs/reference/compatibility.md lists it
#   off        it is alpha, or behind a gate that is off by default
#   no_effect  it changes how Kubernetes works inside, and nothing that a client sees

kind: {}
field: {}
gate: {}
