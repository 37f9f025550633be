"""Find keywords, parentheses and parameters in the text of a statement."""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

__all__ = ["COMMENT", "Run", "Statement", "excerpt", "levels", "mask", "pattern"]

Statement = tuple[str, Any]
"""SQL, and its parameters as the driver takes them."""

Run = Callable[[str, Any], Sequence[Any]]
"""Runs a statement on the handler's connection, and returns its rows."""


def pattern(text: str) -> re.Pattern[str]:
    """Compile a verbose expression that ignores case and line breaks."""
    return re.compile(text, re.IGNORECASE | re.DOTALL | re.VERBOSE)


COMMENT: Final = r"/\*.*?\*/ | --[^\n]*"
_ESCAPED_STRING: Final = r"'(?:[^'\\]|\\.)*+'"
_OPAQUE: Final = {
    "postgresql": pattern(
        rf"""(?P<blank>{COMMENT}) | (?P<name>"[^"]*") | %\(\w+\)s | \bE{_ESCAPED_STRING}
        | '[^']*' | (?P<tag>\$(?:[a-z_]\w*)?\$).*?(?P=tag)"""
    ),
    "mysql": pattern(
        rf"""(?P<blank>{COMMENT} | \#[^\n]*) | (?P<name>`[^`]*` | "[^"]*") | %\(\w+\)s
        | {_ESCAPED_STRING}"""
    ),
}
_POSITIONAL: Final = re.compile("%%|%s")
_NUMBERED: Final = re.compile(r"'[^']*'|\$(\d+)")
"""The placeholders of asyncpg."""


def mask(sql: str, vendor: str) -> str:
    """Overwrite comments, strings and quoted names, so that no keyword is found in them."""

    def fill(found: re.Match[str]) -> str:
        filler = " " if found["blank"] else "_" if found["name"] else "?"
        return filler * len(found[0])

    return _OPAQUE[vendor].sub(fill, sql)


def levels(masked: str) -> Iterator[tuple[int, str]]:
    """Yield the start and the text of the whole and of each parenthesis, with inner ones blank."""
    opened: list[tuple[int, list[str]]] = [(0, [])]
    for token in re.finditer(r"[()]|[^()]+", masked):
        if token[0] == "(":
            opened.append((token.end(), []))
        elif token[0] == ")" and len(opened) > 1:
            start, parts = opened.pop()
            yield start, "".join(parts)
            opened[-1][1].append(f"({' ' * (token.start() - start)})")
        else:
            opened[-1][1].append(token[0])
    yield 0, "".join(opened[0][1])


def excerpt(sql: str, span: tuple[int, int], values: Any) -> Statement:
    """Return a part of a statement, with the parameters that it uses."""
    text = sql[slice(*span)]
    if not values or isinstance(values, Mapping):
        return text, values
    if _POSITIONAL.findall(sql).count("%s") == len(values):
        first, end = (_POSITIONAL.findall(sql, 0, at).count("%s") for at in span)
        return text, tuple(values[first:end])
    own: list[object] = []

    def renumber(placeholder: re.Match[str]) -> str:
        if not placeholder[1]:
            return placeholder[0]
        own.append(values[int(placeholder[1]) - 1])
        return f"${len(own)}"

    return _NUMBERED.sub(renumber, text), tuple(own)
