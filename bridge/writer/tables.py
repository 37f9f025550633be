"""The columns of `bridge_events` that a writer supplies, for SQLAlchemy Core.

`txid` and `ordering` are absent on purpose: only the server may fill them, or the rows would not
show the commit order. The full DDL belongs to `bridge init`.
"""

import json
from typing import Any, Final

from sqlalchemy import BigInteger, Column, Dialect, Integer, LargeBinary, MetaData, Table, Text
from sqlalchemy.dialects.postgresql import ARRAY, JSONB
from sqlalchemy.types import TypeDecorator

from bridge.writer.encoding import json_text

__all__ = [
    "MYSQL_DIALECTS",
    "bridge_counter",
    "bridge_events",
    "counted_events",
    "metadata",
]

MYSQL_DIALECTS: Final = ("mysql", "mariadb")
"""SQLAlchemy's dialect names, which follow the URL's scheme."""


class _JsonText(TypeDecorator[Any]):
    """JSON in a text column, written the same way whatever serializer the engine was given."""

    impl = Text
    cache_ok = True

    def process_bind_param(self, value: Any | None, dialect: Dialect) -> str | None:  # noqa: ARG002
        return json_text(value)

    def process_result_value(self, value: str | None, dialect: Dialect) -> Any | None:  # noqa: ARG002
        return None if value is None else json.loads(value)


metadata = MetaData()
"""It has no schema; each statement sets one with `schema_translate_map`."""

bridge_events = Table(
    "bridge_events",
    metadata,
    Column("persistence_id", Text, primary_key=True),
    Column("sequence_nr", BigInteger, primary_key=True),
    Column("event_type", Text, nullable=False),
    Column("content_type", Text, nullable=False),
    Column("payload", LargeBinary, nullable=False),
    Column("tags", _JsonText().with_variant(ARRAY(Text), "postgresql"), nullable=False),
    Column("metadata", _JsonText().with_variant(JSONB(), "postgresql"), nullable=False),
    Column("timestamp_ms", BigInteger, nullable=False),
)

counted_events = bridge_events.to_metadata(MetaData())
"""The same table with an id from `bridge_counter`, whose lock serializes writers."""
counted_events.append_column(Column("ordering", BigInteger, nullable=False))

bridge_counter = Table(
    "bridge_counter",
    MetaData(),
    Column("id", Integer, primary_key=True, autoincrement=False),
    Column("last", BigInteger, nullable=False),
)
"""One row, with the id of the last committed event."""
