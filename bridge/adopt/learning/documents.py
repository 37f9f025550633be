"""Look into the JSON of columns and records, whose shapes are not known yet."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final

from bridge.kafka.canonical_content import canonical_json
from bridge.records.formats.exact_json import parse_verbatim
from bridge.records.formats.shaped import MemberPath

__all__ = ["as_text", "members_of", "parsed", "plain"]

_MAX_DEPTH: Final = 6
_JSON_STARTS: Final = frozenset('{["-0123456789tfn \t\r\n')


def as_text(value: str | bytes | None) -> str | None:
    """Decode bytes so that different ones stay different."""
    return value.decode(errors="surrogateescape") if isinstance(value, bytes) else value


def parsed(value: str | bytes | None) -> Any:
    """Return the value as `parse_verbatim` does, or its text if it is not JSON."""
    text = as_text(value)
    if text and text[0] in _JSON_STARTS:
        with suppress(ValueError, RecursionError):
            return parse_verbatim(text)
    return text


def members_of(document: Any, path: MemberPath = ()) -> Iterator[tuple[MemberPath, Any]]:
    """Yield a document and its members at any depth, also of objects that are in strings."""
    yield path, document
    if type(document) is str and document.startswith("{"):
        document = parsed(document)
    if isinstance(document, dict) and len(path) < _MAX_DEPTH:
        for name, member in document.items():
            yield from members_of(member, (*path, name))


def plain(value: Any) -> str:
    """Return a text that is equal for a column's text and for the same value in JSON."""
    if type(value) is str:
        value = parsed(value)
    return value if type(value) is str else canonical_json(value)
