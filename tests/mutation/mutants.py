"""The mutants of cosmic-ray's operators. Annotations are left out: a type checker reads them, and no test."""

from __future__ import annotations

import gc
import random
import warnings
from collections.abc import Iterator
from functools import cache
from itertools import islice
from pathlib import Path
from typing import NamedTuple

import parso
from cosmic_ray.operators.binary_operator_replacement import BinaryOperators
from cosmic_ray.operators.provider import OperatorProvider
from parso.tree import NodeOrLeaf

from tests.mutation.probes import Mutant

# What each family of operators can change. To offer all 200 of them every node would take half an hour.
FAMILIES = {
    **{each.value: f"ReplaceBinaryOperator_{each.name}_" for each in BinaryOperators},
    **{each: f"Replace{each.title()}With" for each in ("True", "False", "and", "or", "break", "continue")},
    **dict.fromkeys(("if_stmt", "while_stmt", "assert_stmt", "test"), "AddNot"),
    **dict.fromkeys(("factor", "not_test"), "ReplaceUnaryOperator"),
    "comparison": "ReplaceComparisonOperator",
    "decorator": "RemoveDecorator",
    "except_clause": "ExceptionReplacer",
    "for_stmt": "ZeroIterationForLoop",
    "number": "NumberReplacer",
}


class Site(NamedTuple):
    path: Path
    node: int  # in the order of `_nodes`
    operator: str
    variant: int
    position: tuple[int, int]


def draw(files: list[Path], seed: int, count: int) -> list[Mutant]:
    """Draw among all mutants of these files that compile, each with the same chance. The order is random too, so a
    run that is interrupted is still a sample."""
    gc.freeze()  # the collector would go through cosmic-ray's modules again and again
    found = [site for path in files for site in sites(path)]
    random.Random(seed).shuffle(found)
    return list(islice(filter(_compiles, map(mutate, found)), count))


def sites(path: Path) -> Iterator[Site]:
    for number, node in enumerate(_nodes(parso.parse(path.read_text()))):
        for name, operator in _operators(node.value if node.type in ("operator", "keyword") else node.type):
            for variant, (start, _) in enumerate(operator.mutation_positions(node)):
                yield Site(path, number, name, variant, start)


def mutate(site: Site) -> Mutant:
    module = parso.parse(site.path.read_text())
    node = next(islice(_nodes(module), site.node, None))
    siblings = node.parent.children
    at = siblings.index(node)
    changed = OperatorProvider()[site.operator]().mutate(node, site.variant)
    siblings[at : at + 1] = [] if changed is None else [changed]
    return Mutant(site.path, *site.position, site.operator, module.get_code())


@cache
def _operators(kind: str) -> list[tuple[str, object]]:
    provider = OperatorProvider()
    return [(name, provider[name]()) for name in provider if name.startswith(FAMILIES.get(kind, ()))]


def _nodes(module: NodeOrLeaf) -> Iterator[NodeOrLeaf]:
    rest = [module]
    while rest:
        yield (node := rest.pop())
        children = getattr(node, "children", ())
        if node.type == "annassign":
            rest += children[2:]
        elif node.type == "funcdef":
            rest += (each for each in children if each is not node.annotation)
        elif node.type != "tfpdef":
            rest += children


def _compiles(mutant: Mutant) -> bool:
    try:
        with warnings.catch_warnings(action="ignore"):
            compile(mutant.source, mutant.path, "exec", dont_inherit=True)
    except SyntaxError:
        return False
    return True
