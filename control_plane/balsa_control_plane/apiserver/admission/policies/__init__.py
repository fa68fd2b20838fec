"""Admission policies: CEL expressions in the API that refuse or change what is written.

The expressions themselves are in `balsa_control_plane.cel.policies`.

environment.py     the values of the CEL variables for one request
authorizer.py      answers the checks that expressions make through the variable `authorizer`
conditions.py      matchConditions, which webhooks have too
configuration.py   policies and their bindings, compiled once per change
matching.py        which requests a policy and a binding are about
params.py          the objects that parametrise a policy
validating.py      ValidatingAdmissionPolicy: deny, warn, audit
mutating.py        MutatingAdmissionPolicy: patches that expressions make (patches.py)
deferred.py        imports all of this when it is first needed
checking.py        expressions that do not compile are refused when they are written
"""
