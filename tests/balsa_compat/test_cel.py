"""What the first release offered of its expression language still works."""

from __future__ import annotations

import pytest

from balsa_compat import cel, cel_costs, cel_trees
from balsa_compat.cel_costs import Argument
from control_plane.cel import operators
from control_plane.cel.budget import Budget
from control_plane.cel.types import DYN, NULL, Type
from control_plane.cel.values import Optional

TEXT, PART = Argument(1230, is_text=True), Argument(57, is_text=True)
NUMBERS, TEXTS = Argument(37, 5), Argument(37, 50, holds_text=True)
ANY, MOST = Argument(1), 2**62


def literal(number: int) -> Argument:
    return Argument(1, literal=number)


# name, arguments, and the cost with the size of the result; a tenth is charged for each character
CALLS = [
    ("trim", [TEXT], (123, 1230)),
    ("string", [TEXT], (123, 1230)),
    ("startsWith", [TEXT, PART], (6, 1)),
    ("matches", [TEXT, PART], (124 * 15, 1230)),
    ("matches", [Argument(1229), Argument(56)], (123 * 14, 1229)),
    ("contains", [TEXT, PART], (123 * 6, 1)),
    ("replace", [TEXT, ANY, PART], (246, 1231 * 57 + 1230)),
    ("replace", [PART, ANY, PART], (12, 58 * 57 + 57)),
    ("split", [TEXT, PART], (246, 1230)),
    ("split", [TEXT, PART, ANY], (246, 1230)),
    ("split", [TEXT, PART, literal(7)], (246, 7)),
    ("split", [TEXT, PART, literal(-1)], (246, 0)),
    ("format", [TEXT, NUMBERS], (123, 1230 + 185)),
    ("containsIP", [ANY, NUMBERS], (4, 1)),
    ("containsCIDR", [ANY, PART], (7 + 6, 1)),
    ("indexOf", [TEXT, PART], (123, 1)),
    ("sum", [NUMBERS], (37, 5)),
    ("max", [TEXTS], (37 * 6, 50)),
    ("sort", [NUMBERS], (11 + 2 * 1369, 37)),
    ("distinct", [TEXTS], (11 + 2875, 37)),
    ("join", [TEXTS], (185, 1850)),
    ("join", [TEXTS, PART], (391, 1850 + 36 * 57)),
    ("join", [Argument(0), PART], (0, 0)),
    ("join", [Argument(6, 5), PART], (32, 30 + 5 * 57)),
    ("sets.contains", [NUMBERS, PART], (1 + 37 * 57, 1)),
    ("sets.equivalent", [NUMBERS, PART], (1 + 2 * 37 * 57, 1)),
    ("slice", [NUMBERS, ANY, ANY], (11 + 37, 37)),
    ("slice", [NUMBERS, literal(3), literal(20)], (11 + 17, 17)),
    ("slice", [NUMBERS, literal(20), literal(3)], (11, 0)),
    ("flatten", [NUMBERS], (11 + 37, 185)),
    ("flatten", [NUMBERS, literal(3)], (11 + 3 * 37, 185)),
    ("reverse", [NUMBERS], (11 + 37, 37)),
    ("lists.range", [literal(9)], (11 + 9, 9)),
    ("lists.range", [literal(-9)], (11, 0)),
    ("lists.range", [ANY], (MOST, MOST)),
    ("orValue", [PART, TEXT], (1, 1230)),
    ("size", [TEXT], (1, 1)),
]


def test_the_estimates_of_calls() -> None:
    assert [(name, given, cel_costs.cost_of(name, given)) for name, given, _ in CALLS] == CALLS


def test_the_largest_value_of_a_schema() -> None:
    sizes = [
        (None, 1),
        ({"type": "string"}, 3_145_726),
        ({"type": "string", "maxLength": 63}, 63),
        ({"type": "string", "enum": ["a", "abc"]}, 3),
        ({"type": "string", "format": "date"}, 10),
        ({"type": "string", "format": "date-time"}, 29),
        ({"type": "string", "format": "duration"}, 32),
        ({"type": "array", "maxItems": 7}, 7),
        ({"type": "array", "maxItems": 0}, 0),
        ({"type": "object", "additionalProperties": {"type": "string"}, "maxProperties": 9}, 9),
    ]
    assert [(schema, cel_costs.max_size(schema)) for schema, _ in sizes] == sizes


def test_the_costs_of_values() -> None:
    assert cel.text_cost("a" * 45, b"b" * 30, [1, 2]) == 1 + 7
    assert cel.item_cost([1, 2, 3], {"a": 1, "b": 2}, "text") == 1 + 5
    assert cel.matching_cost("a" * 75, "b" * 43) == 1 + 8 * 11
    assert cel.matching_cost("a" * 65, "b" * 35) == 1 + 7 * 9
    assert [cel_trees.cost(keys) for keys in ([], [1] * 7, ["a"] * 7, [b"a"])] == [11, 109, 113, 13]


@pytest.mark.parametrize(
    ("one", "other", "cost"), [([1, 2, 3], [4], 4), ([1] * 3, [2] * 3, 6), ("a" * 40, "b" * 21, 7), (1, 2, 0)]
)
def test_a_sum_is_charged_by_its_length(one: object, other: object, cost: int) -> None:
    budget = Budget(100)
    assert (cel.add(operators.add, one, other, budget), budget.left) == (one + other, 100 - cost)


def test_elements_may_be_absent() -> None:
    assert (cel.index([7, 8], 1), cel.select({"a": 7}, "a")) == (8, 7)
    assert cel.select(Optional({"a": 7}), "a") == Optional(7)
    assert cel.optional_index({}, "a") == cel.select(Optional(None, False), "a") == Optional(None, False)


def test_the_type_of_what_may_be_either() -> None:
    number, text, thing = Type("int"), Type("string"), Type("optional_type", (Type("int"),))
    joins = [
        (number, Type("int"), number),
        (number, text, DYN),
        (NULL, number, DYN),
        (NULL, thing, thing),
        (thing, NULL, thing),
        (Type("map", (text, number)), Type("map", (text, text)), Type("map", (text, DYN))),
        (Type("list", (number,)), thing, DYN),
        (thing, Type("list", (number,)), DYN),
    ]
    assert [(one, other, cel.join(one, other)) for one, other, _ in joins] == joins
