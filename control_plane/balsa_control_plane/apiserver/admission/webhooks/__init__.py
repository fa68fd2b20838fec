"""Admission webhooks: MutatingAdmissionWebhook and ValidatingAdmissionWebhook.

configuration.py  the configured webhooks, in the order in which they apply
matching.py       whether a webhook matches a request, and in which version
review.py         the AdmissionReview that is sent, and the checks of the response
client.py         the HTTP client: pooled connections, by URL or by Service
asking.py         one call, from request to verdict
mutating.py       calls mutating webhooks one after the other
validating.py     calls validating webhooks in parallel
errors.py         the error tree
measuring.py      metrics
"""
