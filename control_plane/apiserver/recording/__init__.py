"""What an apiserver contributes to the journal (`control_plane.journal`).

authors     who makes the change that a request is about, written down when the store has taken it
follower    what the watch cache sees, as the journal wants it
backlog     the changes that are not written yet, joined with the notes of their authors
recorder    the one of all apiservers that writes the journal, in the pauses between requests
"""
