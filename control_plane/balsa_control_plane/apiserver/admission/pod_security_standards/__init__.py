"""The Pod Security Standards: what the levels `baseline` and `restricted` allow a pod.

baseline, restricted  the checks of each level
levels                which checks make up a level in each version
wording               helpers that list a pod's containers and word the violations
"""
