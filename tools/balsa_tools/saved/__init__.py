"""A prepared cluster as one file: `balsa save` writes it, and `balsa up --from` starts a new cluster from it."""
