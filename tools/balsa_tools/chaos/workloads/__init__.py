"""`balsa chaos deployment/shop`: default_plan.py chooses the faults, and review.py gives each its verdict."""
