"""Answers questions about the store's clients from the members' records, for `balsa store` and the dashboard."""
