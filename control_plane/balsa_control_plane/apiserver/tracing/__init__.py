"""Traces: where the time of a request goes, across servers (W3C Trace Context, exported by OTLP)."""
