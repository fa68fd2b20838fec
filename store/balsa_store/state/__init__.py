"""The replicated state machine, the commands that change it, and the format of its snapshots."""
