"""Encryption at rest: encrypts values before they are written to the store."""
