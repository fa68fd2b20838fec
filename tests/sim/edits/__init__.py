"""A seeded generator that edits a project as people do, runs `balsa up`, and checks what is left.

project     the applications of a project, its files, and the edits and mishaps
model       a cluster in a dictionary: API, controllers and node
programs    stand-ins for Helm and Kustomize
worlds      runs the real code of `balsa up` against that model, or against a real cluster and the real programs
checks      what has to hold after each command
simulation  the steps of a seed
"""
