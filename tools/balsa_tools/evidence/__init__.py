"""What Balsa has observed of some pods, for `balsa why`, `balsa chaos` and a failed `balsa up`. It names no
cause."""
