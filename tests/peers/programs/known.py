"""The tests of public suites that fail on Balsa, each with its reason. One that passes must leave this table.

The keys are `gateway-api` and `controller-runtime/PACKAGE`. What is not run at all is not here: the Gateway API's
tests of features that `test_gateway_api.py` does not claim, and the two that `envtest.py` leaves out.
"""

KNOWN: dict[str, dict[str, str]] = {}
