"""Builds HTML safely: every value that is not `Markup` already is escaped."""

from __future__ import annotations

from html import escape


class Markup(str):
    __slots__ = ()


def tag(element: str, *children: object, **attributes: object) -> Markup:
    """Build an HTML element, escaping its text and attributes. `class_` becomes class, and `aria_label` becomes
    aria-label.
    """
    named = "".join(
        f' {key.rstrip("_").replace("_", "-")}="{escape(str(value))}"' for key, value in attributes.items()
    )
    inside = "".join(each if isinstance(each, Markup) else escape(str(each)) for each in children)
    return Markup(f"<{element}{named}>{inside}</{element}>")
