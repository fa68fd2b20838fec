"""What `balsa at`, `open` and `history` share: journals, moments, and the process that serves a past state."""
