"""The transport that Balsa's own client prefers."""
