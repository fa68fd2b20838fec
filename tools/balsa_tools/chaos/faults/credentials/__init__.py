"""What the faults `token-renew` and `secret-renew` know about the credentials of pods."""
