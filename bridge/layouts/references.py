"""References to the values of a row: a column, or a path into the JSON that a column holds.

``content."headers"."id"`` is the member `id` of the member `headers` of the column `content`. The
quotes mark a path, because a column's name may hold any other character. A string on the way is
parsed as JSON in turn.
"""

import json
import re
from collections.abc import Iterable
from functools import cache
from typing import Final, NamedTuple

__all__ = [
    "MESSAGE",
    "PLACED_PREFIX",
    "SCHEMA",
    "TABLE",
    "Reference",
    "member_at",
    "placed_name",
    "reference",
    "written",
]

MESSAGE: Final = "$"
"""The only column of a logical decoding message: its content. ``$."id"`` is a path into it."""

SCHEMA: Final = "$schema"
TABLE: Final = "$table"
"""With `SCHEMA`, the columns that name a row's table in a journal of several tables."""

PLACED_PREFIX: Final = "column:"
"""Keeps a placed column apart from a member of the metadata that has the same name."""

_MEMBER: Final = r'\."([^"\\]+)"'


class Reference(NamedTuple):
    """A column, and the members that lead to a value in it; none for the whole column."""

    column: str
    members: tuple[str, ...] = ()

    @property
    def header(self) -> str:
        """The name of the header that the value becomes."""
        return self.members[-1] if self.members else self.column


@cache
def reference(text: str) -> Reference:
    """Parse a reference; raise `ValueError` if its path is malformed."""
    column, separator, rest = text.partition('."')
    if not separator:
        return Reference(text)
    if not re.fullmatch(f"(?:{_MEMBER})+", path := separator + rest):
        raise ValueError(f"{text!r} has no valid path")
    return Reference(column, tuple(re.findall(_MEMBER, path)))


def written(column: str, members: Iterable[str]) -> str:
    """Return the text that `reference` parses into these parts."""
    return column + "".join(f'."{name}"' for name in members)


def placed_name(name: str) -> str:
    """Return the name under which an event's metadata carries one of `Layout.placed`."""
    return PLACED_PREFIX + name


def member_at(document: str, members: Iterable[str]) -> object:
    """Return the value at a path; None if there is none. Raises `ValueError` for invalid JSON."""
    found = json.loads(document or "null")
    for name in members:
        if isinstance(found, str) and found.lstrip().startswith("{"):
            found = json.loads(found)
        found = found.get(name) if isinstance(found, dict) else None
    return found
