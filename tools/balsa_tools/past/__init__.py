"""What `balsa at`, `open`, `history` and `revert` share."""
