"""Observes which pods call which, from their packets and sockets. Nothing of it runs outside a run."""
