"""The names of earlier releases: what a program imported from a checkout then, it can import today.

    table.py    which name has gone where
    hook.py     the import hook; each of the five packages installs it
    serving.py  how the hook serves a row of the table; imported when the first one is needed
    the others  functions and classes that today's code has no use for, written on top of it

Today's code uses nothing from here but `hook.install`.
"""
