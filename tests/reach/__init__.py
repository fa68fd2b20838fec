"""`make coverage`: new code cannot skip the quick tier.

exceptions.txt  the files that the quick tier cannot reach, each with its reason
verdict.py      the rules, as pure functions
calls.py        finds the functions that are called, at almost no cost
measurement.py  traces branches with coverage.py, and joins what all processes have recorded
plugin.py       measures in each process of pytest: calls always, and branches in the files that are named
__main__.py     runs pytest, and prints the verdict
"""
