"""`make guards`: every clause of a file that guards trust or data is tested by the quick tier.

files/       which files are guards, and which tests have to kill their mutants
equivalent/  the mutants that no test can kill, each with its reason
table.py     reads both
clauses.py   finds a file's mutants, and writes the file with a switch for each
trials.py    runs the tests once, and then again in a fork for each mutant
confinement.py  keeps mutated code away from the machine
__main__.py  the command and its verdict
"""
