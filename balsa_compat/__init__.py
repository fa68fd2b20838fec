"""The names of earlier releases: what a program imported from a checkout then, it can import today.

    table.py     which name has gone where
    hook.py      decides whether a process gets the import hook; each of the five packages asks it
    serving.py   the import hook
    adapters.py  how a function comes to take the arguments of then beside today's
    the others   what today's code has no use for, written on top of it

Today's code uses nothing from here but `hook`, and runs without the import hook.
"""
