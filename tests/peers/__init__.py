"""The same cases on Balsa and on the real programs that it stands for, which must answer alike."""
