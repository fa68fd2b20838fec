"""Audit logging: records who made which request, when and with what result, as far as the audit policy asks for it.

policy.py    which requests are recorded, and at which level (audit.k8s.io/v1 Policy)
event.py     the audit event of one request
auditor.py   passes events from the request pipeline to the sinks
log_file.py  the sink that writes a rotated log file
webhook.py   the sink that posts events to a server
buffer.py    batches events in the background
options.py   the flags
errors.py    the error tree
"""
