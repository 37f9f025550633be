"""Bridge's own tables as SQLAlchemy metadata; each dialect maps the types."""

from typing import Final

from sqlalchemy import (
    BigInteger,
    Column,
    Identity,
    Integer,
    LargeBinary,
    MetaData,
    Table,
    Text,
    Unicode,
    UniqueConstraint,
)
from sqlalchemy.dialects.mysql import LONGBLOB

from bridge.writer.tables import MYSQL_DIALECTS
from bridge.writer.tables import bridge_counter as written_counter
from bridge.writer.tables import bridge_events as written

__all__ = ["BridgeTables"]

_NAME: Final = Unicode(255)


def _own_id() -> Column[int]:
    number = BigInteger().with_variant(Integer(), "sqlite")
    return Column("ordering", number, Identity(start=1), primary_key=True)


def _counted_id() -> Column[int]:
    return Column("ordering", BigInteger, primary_key=True, autoincrement=False)


class BridgeTables:
    """The tables that `bridge init` creates.

    Args:
        schema: None for the server's default.
        counted: ids come from a counter row, which only one transaction can lock at a time.

    Attributes:
        events: the journal of layout `bridge`.
        state: `bridge_state`.
        counter: one row with the last id; None if the database generates ids.
    """

    def __init__(self, schema: str | None, *, counted: bool = False) -> None:
        self.metadata = MetaData(schema=schema)
        self.counter = written_counter.to_metadata(self.metadata) if counted else None
        self.events = Table(
            "bridge_events",
            self.metadata,
            _counted_id() if counted else _own_id(),
            Column("persistence_id", _NAME, nullable=False),
            Column("sequence_nr", BigInteger, nullable=False),
            Column("event_type", _NAME, nullable=False),
            Column("content_type", _NAME, nullable=False),
            Column(
                "payload", LargeBinary().with_variant(LONGBLOB(), *MYSQL_DIALECTS), nullable=False
            ),
            Column("tags", written.c.tags.type, nullable=False),
            Column("metadata", written.c.metadata.type, nullable=False),
            Column("timestamp_ms", BigInteger, nullable=False),
            UniqueConstraint("persistence_id", "sequence_nr", name="bridge_events_identity"),
            sqlite_autoincrement=not counted,
        )
        self.state = Table(
            "bridge_state",
            self.metadata,
            Column("app", Unicode(64), primary_key=True),
            Column("journal", Unicode(64), primary_key=True),
            Column("key", Unicode(64), primary_key=True),
            Column("value", Text, nullable=False),
        )
