"""What an apiserver contributes to the journal (`balsa_control_plane.journal`).

authors   notes who made a change, once the store has committed it
follower  turns the watch cache's events into the journal's changes
history   the changes that the watch cache remembers, in order
backlog   the changes that are not written yet, joined with the notes of their authors
recorder  writes the journal between requests, in one of the apiservers
options   the flags
"""
