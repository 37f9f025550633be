"""Typed queries of `information_schema`."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.shared.named_sql import named_statements

__all__ = [
    "BINARY_TYPES",
    "INTEGER_TYPES",
    "MysqlColumn",
    "columns",
    "engine_of",
    "key_index",
    "unique_keys",
]

INTEGER_TYPES = frozenset({"tinyint", "smallint", "mediumint", "int", "bigint"})
BINARY_TYPES = frozenset({"binary", "varbinary", "tinyblob", "blob", "mediumblob", "longblob"})


@dataclass(frozen=True)
class MysqlColumn:
    """A column of a table.

    Attributes:
        kind: its type without length or attributes, in lower case.
        collation: None unless it holds strings.
        numbers_rows: it is the AUTO_INCREMENT primary key.
        declared: its whole type, in lower case.
        length: maximum characters or bytes of a value; 0 for other types.
        is_primary: it is part of the primary key.
    """

    kind: str
    collation: str | None
    numbers_rows: bool
    declared: str = ""
    length: int = 0
    is_primary: bool = False

    @property
    def charset(self) -> str | None:
        """The character set of a column that holds strings."""
        return self.collation and self.collation.partition("_")[0]

    @property
    def is_binary_uuid(self) -> bool:
        """Whether it is a BINARY(16)."""
        return (self.kind, self.length) == ("binary", 16)


class _Columns(Mapping[str, MysqlColumn]):
    """Ignores the case of names, as the server does."""

    def __init__(self, found: Mapping[str, MysqlColumn]) -> None:
        self._names = list(found)
        self._columns = {name.lower(): column for name, column in found.items()}

    def __getitem__(self, name: str) -> MysqlColumn:
        return self._columns[name.lower()]

    def __iter__(self) -> Iterator[str]:
        return iter(self._names)

    def __len__(self) -> int:
        return len(self._names)


def columns(session: MysqlSession, table: str) -> Mapping[str, MysqlColumn]:
    """Return the columns of a table by name, in any case; none if there is no such table."""
    found = {
        name: MysqlColumn(
            str(kind).lower(),
            collation,
            "auto_increment" in extra and key == "PRI",
            str(declared).lower(),
            int(length or 0),
            key == "PRI",
        )
        for name, kind, collation, extra, key, declared, length in session.rows(
            _statement("columns"), {"table": table}
        )
    }
    return _Columns(found)


def engine_of(session: MysqlSession, table: str) -> str | None:
    """Return the storage engine of a table; None if there is no such table."""
    found = session.rows(_statement("engine"), {"table": table})
    return str(found[0][0]) if found else None


def unique_keys(session: MysqlSession, table: str) -> list[set[str]]:
    """Return the columns of each unique key of a table, in lower case."""
    return list(_unique_indexes(session, table).values())


def key_index(session: MysqlSession, table: str, found: Mapping[str, MysqlColumn]) -> str | None:
    """Return the name of the index on the columns that are `is_primary`; None without any.

    Without a primary key, the server uses the first unique key on required columns, and calls its
    columns primary too. That index keeps its own name.
    """
    primary = {name.lower() for name, column in found.items() if column.is_primary}
    names = [name for name, key in _unique_indexes(session, table).items() if key == primary]
    return "PRIMARY" if "PRIMARY" in names else min(names, default=None)


def _unique_indexes(session: MysqlSession, table: str) -> dict[str, set[str]]:
    keys: dict[str, set[str]] = {}
    for index, column in session.rows(_statement("unique_keys"), {"table": table}):
        keys.setdefault(index, set()).add(str(column).lower())
    return keys


def _statement(name: str) -> str:
    return named_statements("bridge.journals.mysql", "catalog")[name]
