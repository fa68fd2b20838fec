"""`balsa chaos --app`: test a program that uses the store, with no check that its author has to write.

The run watches the program without a fault, aims a fault of the catalogue at each of its habits, and judges its
reaction from the store's record of requests and from the history of the keys. A verdict is ✗ only if these show a
bug. What a correct program could also have done is ✓ or `?`.

the shell   run.py is the whole run, trials.py has one function for each fault, stage.py holds the store, the
            program and the command that exercises it, and program.py starts and stops the program
the facts   trace.py (requests and changes), habits.py (what the program does without a fault)
the judges  retries.py, watches.py, leases.py and reads.py each return a judgement.py; all are pure
"""
