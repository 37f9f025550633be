"""The facts about a database from which a configuration is proposed."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from bridge.layouts.references import member_at, reference

__all__ = [
    "ColumnFacts",
    "Obstacle",
    "SampledRow",
    "TableFacts",
    "key_text",
    "plain_name",
    "quoted_name",
    "text_at",
    "value_at",
]

SampledRow = Mapping[str, str | bytes | None]
"""Values as the database prints them; bytes only in columns of kind ``bytes``."""


class ColumnFacts(NamedTuple):
    """A column.

    Attributes:
        kind: text, enum, json, bytes, uuid, integer, time, boolean, array or other.
        rises: the database assigns its values from a sequence.
        type_name: the database's name for its type.
    """

    kind: str
    nullable: bool = False
    rises: bool = False
    has_default: bool = False
    type_name: str = ""


@dataclass(frozen=True)
class TableFacts:
    """A table, with its unique keys and a few rows. Only PostgreSQL has a `schema`.

    Attributes:
        partition_key: on PostgreSQL, the columns by which it or a partition is partitioned.
        distinct: values of its status columns in more rows than the sampled ones.
        stand_in_payload: the column to read as the payload, because no column looks like one.
    """

    schema: str
    name: str
    columns: Mapping[str, ColumnFacts]
    unique: tuple[frozenset[str], ...] = ()
    rows: tuple[SampledRow, ...] = ()
    partition_key: tuple[str, ...] = ()
    distinct: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    stand_in_payload: str | None = None

    def __str__(self) -> str:
        return f"{self.schema}.{self.name}".removeprefix(".")

    def values(self, name: str) -> list[object]:
        """Return the sampled values of a column or path, without NULL and empty strings."""
        return [found for row in self.rows if (found := value_at(row, name)) not in (None, "")]

    def key_of(self, row: SampledRow) -> tuple[object, ...]:
        """Return the values that tell a row from all others."""
        return tuple(row[name] for name in sorted(self.unique[0] if self.unique else self.columns))

    def statuses(self, name: str) -> list[str]:
        """Return the known values of a status column, sorted."""
        found = {*self.distinct.get(name, ()), *map(str, self.values(name))}
        return sorted(value for value in found if value and value.isprintable())


class Obstacle(NamedTuple):
    """A server setting or a missing privilege that rules out some ways of reading a table.

    Attributes:
        blocks: ``log`` is the orderings wal and binlog; ``pattern``, many tables in one journal.
        remedy: a statement if `is_grant`, else advice.
        is_permanent: nothing on this server removes it.
    """

    blocks: Literal["all", "log", "trigger", "pattern"]
    is_grant: bool
    remedy: str
    is_permanent: bool = False


def key_text(value: object) -> str:
    """Return the record key for a value of a binary column, as `key_format: bytes` does."""
    raw = value if isinstance(value, bytes) else str(value).encode()
    text = raw.decode(errors="replace")
    return text if text.encode() == raw and "\0" not in text else raw.hex().upper()


def plain_name(name: str) -> str:
    """Return the name of a column or a path's last member, in lower case without separators."""
    return re.sub("[^a-z0-9]", "", reference(name).header.lower())


def quoted_name(*parts: str) -> str:
    """Return a name, which may have a schema, as a hint's statement for PostgreSQL needs it."""
    return ".".join('"' + part.replace('"', '""') + '"' for part in parts)


def value_at(row: SampledRow, name: str | None) -> object:
    """Return a row's column, or the value at a path into it; None if there is none."""
    column, members = reference(name or "")
    value = row.get(column)
    try:
        return member_at(str(value), members) if members else value
    except ValueError, RecursionError:
        return None


def text_at(row: SampledRow, name: str | None) -> str | None:
    """Return `value_at` as the backends' SQL prints it. Different bytes stay different."""
    value = value_at(row, name)
    if isinstance(value, bytes):
        return value.decode(errors="surrogateescape")
    return (
        value if value is None or isinstance(value, str) else json.dumps(value, ensure_ascii=False)
    )
