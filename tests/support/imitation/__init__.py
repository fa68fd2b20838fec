"""Imitates an unprivileged container for one command, without a container engine. Nothing on the machine changes.

container.py   the kinds of container, and how a process enters one
archive.py     a copy of the checkout as a source archive has it
__main__.py    the command
"""
