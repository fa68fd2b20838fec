"""`make sim ARGS=--exhaustive`: every order of events on the real `Replica`, within bounds. It is no proof.

machine    one member as an automaton: an input leads to a state, messages and answers
rules      what must hold in every state
search     the network, and the breadth-first search
starts     the prepared states with their bounds, and the defects that each must find

docs/maintainers/raft-safety.md says what lies beyond the bounds.
"""
