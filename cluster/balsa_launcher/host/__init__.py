"""What this machine allows a cluster to do, and how its administrator can allow the rest."""
