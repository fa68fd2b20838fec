"""The connections between members, their handshake, and the requests of members that are not yet peers."""
