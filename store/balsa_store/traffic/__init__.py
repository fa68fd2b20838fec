"""What a member knows of its clients, whatever their protocol. Nothing here is part of the replicated state."""
