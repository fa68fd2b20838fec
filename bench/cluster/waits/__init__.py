"""The driver `waits`: how long a user waits, on a small cluster and on one with ten times as much in it.

`run` measures both sizes, and `contents` says what is in them. `commands`, `views` and `fixtures` each
time one kind of wait, and `suite` has the tests that `fixtures` runs.
"""
