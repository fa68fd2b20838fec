"""ResourceQuota as pure functions: what an object uses, which quotas it counts in, and the sums.

usage   how much of a quota one object uses
scopes  which objects a quota applies to
ledger  charges a request to a quota, and recounts its usage
"""
