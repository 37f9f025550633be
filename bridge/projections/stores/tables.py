"""The tables of a `SqlStore` in a read model's database."""

from typing import Any, Final

from sqlalchemy import (
    BigInteger,
    Boolean,
    Column,
    Dialect,
    Identity,
    Index,
    Integer,
    LargeBinary,
    MetaData,
    Table,
    Text,
    TypeDecorator,
)
from sqlalchemy.dialects.mysql import LONGBLOB, LONGTEXT, VARBINARY
from sqlalchemy.sql.elements import ColumnElement

__all__ = ["MYSQL_KEY_BYTES", "ProjectionTables", "matching"]

MYSQL_KEY_BYTES: Final = {"projection": 255, "topic": 249, "source": 500, "entity": 2048}
"""With a sequence number, these fill the 3,072 bytes of an InnoDB key."""

_MYSQL: Final = ("mysql", "mariadb")
_OPTIONS: Final[dict[str, Any]] = {
    f"{product}_{option}": value
    for product in _MYSQL
    for option, value in (("engine", "InnoDB"), ("row_format", "DYNAMIC"), ("charset", "utf8mb4"))
}
_TEXT: Final = Text().with_variant(LONGTEXT(), *_MYSQL)
_BYTES: Final = LargeBinary().with_variant(LONGBLOB(), *_MYSQL)
# Bytes, because a text column may reject characters of an id or compare them as equal.
_ENTITY: Final = LargeBinary().with_variant(VARBINARY(MYSQL_KEY_BYTES["entity"]), *_MYSQL)
_DIGESTS: Final = LargeBinary()


class _Utf8Bytes(TypeDecorator[str]):
    """A string that MySQL compares byte by byte, whatever the collation."""

    impl = VARBINARY
    cache_ok = True

    def process_bind_param(self, value: str | None, dialect: Dialect) -> bytes | None:  # noqa: ARG002
        return None if value is None else value.encode()

    def process_result_value(self, value: bytes | None, dialect: Dialect) -> str | None:  # noqa: ARG002
        return None if value is None else value.decode()


_TABLE_NAME: Final = Text().with_variant(_Utf8Bytes(1024), *_MYSQL)


class ProjectionTables:
    """The table definitions, in `schema` or in the connection's default schema."""

    def __init__(self, schema: str | None) -> None:
        self.metadata = MetaData(schema=schema)
        self.offsets = self._table(
            "offsets",
            *_partition_key(),
            Column("epoch", BigInteger, nullable=False),
            Column("next_offset", BigInteger, nullable=False),
            Column("topic_id", Text, nullable=False),
            Column("leader_epoch", Integer),
        )
        self.heads = self._dedupe_table("heads", Column("sequence_nr", BigInteger, nullable=False))
        self.late = self._dedupe_table(
            "late", Column("sequence_nr", BigInteger, primary_key=True, autoincrement=False)
        )
        self.tags = self._table(
            "tags",
            _name("projection", primary_key=True),
            Column("topics", _TEXT),
            Column("replaces", Text),
            Column("lost_offsets", BigInteger),
            Column("retired", Boolean),
        )
        self.written = self._table(
            "tables",
            _name("projection", primary_key=True),
            Column("table_name", _TABLE_NAME, primary_key=True),
            Column("expected_rows", BigInteger),
            Column("kind", Text),
            Column("has_rows", Boolean),
            Column("storage_id", Text),
            Column("handler", Text),
        )
        self.failures = self._table(
            "failures",
            *_partition_key(),
            Column("record_offset", BigInteger, nullable=False),
            Column("next_offset", BigInteger, nullable=False),
            Column("source", _TEXT),
            Column("entity", _BYTES),
            Column("sequence_nr", BigInteger),
            Column("late", Boolean),
            Column("error", _TEXT, nullable=False),
            Column("at_ms", BigInteger, nullable=False),
            Column("digests", _DIGESTS),
        )
        self.dead_letters = self._table(
            "dead_letters",
            *_log_columns(),
            _name("source"),
            Column("entity", _ENTITY, nullable=False),
            Column("sequence_nr", BigInteger, nullable=False),
            Column("attributes", _TEXT, nullable=False),
            Column("payload", _BYTES, nullable=False),
            Column("error", _TEXT),
            Index("bridge_projection_dead_letters_entity", "projection", "source", "entity", "id"),
            sqlite_autoincrement=True,  # the id of a deleted row must not come back
        )
        self.skipped = self._table(
            "skipped",
            *_log_columns(),
            Column("entity", _BYTES),
            Column("sequence_nr", BigInteger),
            Column("action", Text, nullable=False),
            Column("operator", _TEXT, nullable=False),
            Column("note", _TEXT, nullable=False),
        )

    def _table(self, name: str, *parts: Column[Any] | Index, **options: Any) -> Table:
        return Table(f"bridge_projection_{name}", self.metadata, *parts, **_OPTIONS, **options)

    def _dedupe_table(self, name: str, sequence_nr: Column[int]) -> Table:
        seen = ("projection", "topic", "partition", "seen_offset")
        return self._table(
            name,
            *(_name(column, primary_key=True) for column in ("projection", "topic", "source")),
            Column("entity", _ENTITY, primary_key=True),
            sequence_nr,
            Column("partition", Integer, nullable=False),
            Column("seen_offset", BigInteger, nullable=False),
            Column("digests", _DIGESTS),
            Index(f"bridge_projection_{name}_seen", *seen),
        )


def matching(table: Table, **values: object) -> list[ColumnElement[bool]]:
    """Return the conditions that these columns have these values."""
    return [table.c[name] == value for name, value in values.items()]


def _name(column: str, *, primary_key: bool = False) -> Column[str]:
    kind = Text().with_variant(_Utf8Bytes(MYSQL_KEY_BYTES[column]), *_MYSQL)
    return Column(column, kind, primary_key=primary_key, nullable=False)


def _partition_key() -> list[Column[Any]]:
    return [
        _name("projection", primary_key=True),
        _name("topic", primary_key=True),
        Column("partition", Integer, primary_key=True),
    ]


def _log_columns() -> list[Column[Any]]:
    return [
        # Unlike a serial column, an identity column needs no privilege on its sequence.
        Column("id", BigInteger().with_variant(Integer, "sqlite"), Identity(), primary_key=True),
        _name("projection"),
        _name("topic"),
        Column("partition", Integer, nullable=False),
        Column("record_offset", BigInteger, nullable=False),
        Column("at_ms", BigInteger, nullable=False),
    ]
