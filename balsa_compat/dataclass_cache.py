"""Stubs for the removed cache of the methods that `dataclasses` compiles. The cache only saved time, so they have
nothing left to do."""


def begin() -> None: ...


def end() -> None: ...
