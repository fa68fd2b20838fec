"""Measures what docs/reference/performance.md shows, and writes its tables.

run.py              the driver `performance-page`: the parts, their order, and what is saved
tables.py (pure)    the text of each table, from the saved results
origins.py (pure)   the commit and the machine of each section
summary.py (pure)   the README's figures and the page's list of losses, from the tables of the page
markers.py (pure)   puts text between the markers of a page, and reads tables back
"""
