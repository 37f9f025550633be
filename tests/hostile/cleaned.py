"""The recommended set-up: an outbox table that is read from the log, and cleaned up.

Writers insert each event into `outbox`, and into their own table `events`, which keeps the truth.
"""

from dataclasses import replace
from typing import Any

from tests.hostile.mysql import MysqlTarget
from tests.hostile.targets import StoredJournal, Target

__all__ = [
    "CLEANED_BINLOG",
    "CLEANED_WAL",
    "envelope_of",
    "is_cleaned",
    "marking",
    "shaped",
    "waiting_rows",
]


_COLUMNS = (
    "persistence_id varchar(255) NOT NULL, sequence_nr bigint NOT NULL, payload text, tags text"
)
_EVENTS = f"CREATE TABLE events ({_COLUMNS}, PRIMARY KEY (persistence_id, sequence_nr))"
_OUTBOX = (
    f"CREATE TABLE outbox (id {{serial}} PRIMARY KEY, {_COLUMNS}, "
    "created_at {time} NOT NULL DEFAULT CURRENT_TIMESTAMP(3), sent_at {time} NULL)"
)
_INDEX = "CREATE INDEX outbox_age ON outbox (created_at)"
_INSERTS = tuple(
    f"INSERT INTO {table} (persistence_id, sequence_nr, payload, tags) "
    "VALUES (%(pid)s, %(seq)s, %(text)s, %(joined)s)"
    for table in ("events", "outbox")
)
_JOURNAL = {
    "layout": "custom",
    "table": "outbox",
    "columns": {
        "id": "id",
        "persistence_id": "persistence_id",
        "payload": "payload",
        "tags_column": "tags",
        "tags_format": "commas",
        "timestamp": "created_at",
    },
    "delete_after_ms": 0,
}
_SHAPE = {
    "value": {"id": 'payload."id"', "source": {"constant": "shop"}, "data": "payload"},
    "headers": {"entity": "persistence_id"},
}

CLEANED_WAL = Target(
    name="cleaned-wal",
    journal=_JOURNAL | {"ordering": "wal"},
    table="events",
    foreign_tables=(_EVENTS, _OUTBOX.format(serial="bigserial", time="timestamptz"), _INDEX),
    insert=_INSERTS,
)
CLEANED_BINLOG = MysqlTarget(
    name="cleaned-binlog",
    journal=_JOURNAL | {"ordering": "binlog"},
    table="events",
    foreign_tables=(
        _EVENTS,
        _OUTBOX.format(serial="bigint AUTO_INCREMENT", time="timestamp(3)"),
        _INDEX,
    ),
    insert=";".join(_INSERTS),
)


def shaped[T: (Target, MysqlTarget)](target: T) -> T:
    """Return the same journal, whose records have a header and an envelope."""
    return replace(
        target, name=f"{target.name}-shaped", journal={**target.journal, "records": _SHAPE}
    )


def marking[T: (Target, MysqlTarget)](target: T) -> T:
    """Return the same journal, whose published rows are marked as sent, and stay."""
    journal: dict[str, Any] = {**target.journal, "delete_after_ms": None, "mark_sent": True}
    journal["columns"] = {**journal["columns"], "sent": "sent_at"}
    return replace(target, name=f"{target.name}-marking", journal=journal)


def waiting_rows(columns: str) -> str:
    """Return a query of the rows that the clean-up has neither deleted nor marked."""
    return f"SELECT {columns} FROM outbox WHERE sent_at IS NULL"


def envelope_of(payload: Any) -> Any:
    """Return the value that a shaped journal must publish for a parsed payload."""
    return {"id": payload["id"], "source": "shop", "data": payload}


def is_cleaned(target: StoredJournal) -> bool:
    """Return whether a journal is one of this module."""
    return "delete_after_ms" in target.journal
