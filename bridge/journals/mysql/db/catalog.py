"""Typed queries of `information_schema`."""

from dataclasses import dataclass

from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.shared.named_sql import named_statements

__all__ = ["BINARY_TYPES", "INTEGER_TYPES", "MysqlColumn", "columns", "engine_of", "unique_keys"]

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
    """

    kind: str
    collation: str | None
    numbers_rows: bool
    declared: str = ""
    length: int = 0

    @property
    def charset(self) -> str | None:
        """The character set of a column that holds strings."""
        return self.collation and self.collation.partition("_")[0]

    @property
    def is_binary_uuid(self) -> bool:
        """Whether it is a BINARY(16)."""
        return (self.kind, self.length) == ("binary", 16)


def columns(session: MysqlSession, table: str) -> dict[str, MysqlColumn]:
    """Return the columns of a table by name; none if there is no such table."""
    return {
        name: MysqlColumn(
            str(kind).lower(),
            collation,
            "auto_increment" in extra and key == "PRI",
            str(declared).lower(),
            int(length or 0),
        )
        for name, kind, collation, extra, key, declared, length in session.rows(
            _statement("columns"), {"table": table}
        )
    }


def engine_of(session: MysqlSession, table: str) -> str | None:
    """Return the storage engine of a table; None if there is no such table."""
    found = session.rows(_statement("engine"), {"table": table})
    return str(found[0][0]) if found else None


def unique_keys(session: MysqlSession, table: str) -> list[set[str]]:
    """Return the columns of each unique key of a table."""
    keys: dict[str, set[str]] = {}
    for index, column in session.rows(_statement("unique_keys"), {"table": table}):
        keys.setdefault(index, set()).add(column)
    return list(keys.values())


def _statement(name: str) -> str:
    return named_statements("bridge.journals.mysql", "catalog")[name]
