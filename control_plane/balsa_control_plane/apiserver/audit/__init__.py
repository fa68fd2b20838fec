"""Audit logging: records who made which request, when and with what result, as far as the audit policy asks for
it."""
