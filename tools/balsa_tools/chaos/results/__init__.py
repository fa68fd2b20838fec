"""What a run has found, as typed values, and the renderers that make text of them.

the values   verdicts.py has the one type of result; outcome.py has a whole run; elections.py has the store's terms
terminal     terminal.py
JSON, YAML   document.py
JUnit        junit.py
HTML         report.py with timeline.py, evidence.py, call_graph.py and signs.py; for --app, program_cards.py with
             sequence.py
"""
