"""Admission policies: CEL expressions in the API that refuse or change what is written.

The expressions themselves are in `control_plane.cel.policies`.

environment.py     the values of what expressions may speak of, for a request
authorizer.py      `authorizer` among them: answers about what the user may do
conditions.py      matchConditions, which webhooks have too
configuration.py   policies and their bindings, compiled once per change
matching.py        which requests a policy and a binding are about
params.py          the objects that parametrise a policy
validating.py      ValidatingAdmissionPolicy: deny, warn, audit
mutating.py        MutatingAdmissionPolicy: patches that expressions make (patches.py)
deferred.py        imports all of this when it is first needed
checking.py        expressions that do not compile are refused when they are written
"""
