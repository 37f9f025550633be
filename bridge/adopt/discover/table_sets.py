"""Decide which tables of one shape form one journal, and keep their events apart."""

import re
from collections.abc import Sequence
from itertools import takewhile
from typing import Final

from bridge.adopt.discover.guessing import Guess, Guesses, names_tenant
from bridge.adopt.discover.tables import TableFacts
from bridge.layouts import FixedTags, Layout
from bridge.layouts.references import SCHEMA, TABLE

__all__ = ["is_archive", "kept_apart", "matches", "pattern"]

_ARCHIVE_WORD: Final = (
    "archiv.*|arch|hist|histor.*|backups?|bak|bkp|old|copy|te?mp|logs?|audit|trash|deleted"
    "|dlq|dlt|dead.*|fail.*|errors?|poison|parked|retry|retries"
    "|sent|published|processed|delivered|dispatched|completed?|done"
)


def is_archive(table: TableFacts, alike: Sequence[TableFacts]) -> bool:
    """Return whether rows may be moved or copied to this table from one of the same shape."""
    words = _words(table)

    def is_source(other: TableFacts) -> bool:
        is_longer = other.schema == table.schema and other.name in table.name
        return is_longer or any(re.fullmatch(_ARCHIVE_WORD, w) for w in words - _words(other))

    return any(is_source(other) for other in alike if other is not table)


def _words(table: TableFacts) -> set[str]:
    return {word.lower() for word in re.findall("[A-Z]?[a-z]+|[A-Z]+(?![a-z])", str(table))}


def pattern(names: list[str]) -> str:
    """Return the only name, or a ``*`` between the words that all names begin and end with."""
    if len(set(names)) == 1:
        return names[0]
    words = [re.findall("[A-Z]?[a-z]+|[0-9]+|.", name) for name in names]
    start = _common_start(words)
    end = _common_start([word[len(start) :][::-1] for word in words])
    return "".join([*start, "*", *reversed(end)])


def _common_start(names: Sequence[Sequence[str]]) -> list[str]:
    places = zip(*names, strict=False)
    return [words[0] for words in takewhile(lambda words: len(set(words)) == 1, places)]


def matches(glob: str, name: str) -> bool:
    """Return whether a name fits a `pattern`."""
    return bool(re.fullmatch(".*".join(map(re.escape, glob.split("*"))), name))


def kept_apart(
    columns: Guesses, layout: Layout, table: TableFacts, schema: str, name: str
) -> Guesses:
    """Return the columns, changed so that each record names its tenant or its table."""
    parts = [part for part, glob in ((SCHEMA, schema), (TABLE, name)) if "*" in glob]
    tenants = [column for column in table.columns if names_tenant(column)]
    tenants = [tenant for tenant in tenants if tenant not in layout.names]
    if layout.sequence_nr or not (parts or tenants):
        return columns
    found = dict(columns)
    reason = "tenants share topics and keys, so only this header keeps them apart"
    headers = [*layout.headers, *tenants, *parts]
    found["headers"] = Guess(headers, reason, True) if tenants else Guess(headers)
    if parts:
        key = columns.get("persistence_id", Guess(None))
        reason = f"{'/'.join(parts)} keeps equal keys of two tables apart, but changes the key"
        reason += f"; {key.reason}" if key.unsure else ""
        found["persistence_id"] = Guess([*parts, *layout.persistence_id], reason, True)
    if parts and isinstance(layout.tags, FixedTags):
        found.pop("tags", None)
        found["tags_column"] = Guess(parts, "a topic for each table; or tags: events", True)
    return found
