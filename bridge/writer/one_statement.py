"""Append to PostgreSQL in one round trip, and without a savepoint.

The statement reads the entity's head, and inserts the first event unless another writer has taken
its number. Only then does it insert the others, so a conflict stores nothing and raises no error.
Above READ COMMITTED that conflict would end the caller's transaction, so there it inserts nothing.
"""

from collections.abc import Sequence
from functools import lru_cache
from itertools import count
from typing import Final, NamedTuple

from bridge.writer.encoding import EventFields, json_text
from bridge.writer.events import BIGINT_MAX

__all__ = ["MAX_EVENTS", "Outcome", "statement", "values_of"]

MAX_EVENTS: Final = 100
"""A statement's parameters are limited, and more events make up for the other round trips."""

_COLUMNS: Final = (
    "persistence_id, sequence_nr, event_type, content_type, payload, tags, metadata, timestamp_ms"
)
_EVENT: Final = (
    "CAST({} AS text), CAST({} AS text), CAST({} AS bytea), CAST({} AS text[]), "
    "CAST(CAST({} AS text) AS jsonb), CAST({} AS bigint)"
)


class Outcome(NamedTuple):
    """The statement's row.

    Attributes:
        head: the entity's last sequence number before it; None if it did not try to insert.
    """

    head: int | None
    is_stored: bool


@lru_cache(maxsize=256)
def statement(table: str, events: int, parameter: str) -> str:
    """Return the SQL for so many events.

    Args:
        parameter: a placeholder, in which ``{}`` stands for its number, from 1.
    """
    names = map(parameter.format, count(1))

    def filled(template: str) -> str:
        return template.format(*(next(names) for _ in range(template.count("{}"))))

    entity = filled("SELECT CAST({} AS text) AS id, CAST({} AS bigint) AS expected")
    first = filled(_EVENT)
    later = ", ".join(f"({number}, {filled(_EVENT)})" for number in range(1, events))
    others = (
        f", others AS (INSERT INTO {table} ({_COLUMNS}) "
        "SELECT persistence_id, sequence_nr + n, a, b, c, d, e, f "
        f"FROM opening, (VALUES {later}) AS later (n, a, b, c, d, e, f) ORDER BY n)"
    )
    return (
        f"WITH entity AS (SELECT id, head FROM ({entity}) AS given, LATERAL (SELECT "
        f"coalesce(max(sequence_nr), 0) AS head FROM {table} WHERE persistence_id = given.id"
        f") AS found WHERE head = coalesce(expected, head) AND head <= {BIGINT_MAX - events} "
        "AND current_setting('transaction_isolation') = 'read committed'), "
        f"opening AS (INSERT INTO {table} ({_COLUMNS}) SELECT id, head + 1, {first} FROM entity "
        f"ON CONFLICT DO NOTHING RETURNING persistence_id, sequence_nr){others if later else ''} "
        "SELECT (SELECT head FROM entity), EXISTS (SELECT FROM opening)"
    )


def values_of(
    persistence_id: str, expected: int | None, events: Sequence[EventFields]
) -> list[object]:
    """Return the parameters of `statement`."""
    values: list[object] = [persistence_id, expected]
    for event in events:
        metadata = json_text(event["metadata"]) if event["metadata"] else "{}"
        values += (event["event_type"], event["content_type"], event["payload"], event["tags"])
        values += (metadata, event["timestamp_ms"])
    return values
