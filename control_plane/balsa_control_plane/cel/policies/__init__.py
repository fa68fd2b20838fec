"""The CEL expressions of admission policies and match conditions, independent of any request."""
