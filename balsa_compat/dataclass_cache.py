"""The cache of the methods that `dataclasses` compiles. It only saved time, so these have nothing left to do."""


def begin() -> None: ...


def end() -> None: ...
