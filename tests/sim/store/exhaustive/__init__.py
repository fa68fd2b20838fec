"""`make sim ARGS=--exhaustive`: every order of events on the real `Replica`, within bounds. It is no proof.

machine     one member as an automaton: an input leads to a state, messages and answers
checkpoint  takes a member back to an earlier state
world       the members and the network between them
rules       what must hold in every state
search      the breadth-first search from one start
starts      the prepared states with their bounds, and the defects that each must find
explorer    finds further starts with random runs (`walks`), and prefers rare situations (`novelty`)
command     what the command runs and prints

docs/maintainers/raft-safety.md says what lies beyond the bounds.
"""
