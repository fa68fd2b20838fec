"""`balsa why`: the chain of causes behind something that is not as it should be, and the next thing to do.

fetch     fetches what may matter (the shell)
lookup    finds an object of any other kind, and its owners (the shell too)
world     those objects, with the questions that explanations ask of them
pods, scheduling, workloads, claims, namespaces, services, nodes, machines    one explanation per kind (pure)
store     the members of the store (pure)
other_kinds    what conditions, events, finalizers and owners say of any other kind (pure)
unsupported    the fields of an object that have no effect here (pure)
render    text for people, JSON for programs
"""
