"""What an apiserver contributes to the journal (`balsa_control_plane.journal`)."""
