"""Append events to `bridge_events`, inside the caller's transaction."""

from collections.abc import Callable, Sequence
from functools import partial
from uuid import UUID

from bridge import span_hooks
from bridge.clock import wall_clock_ms
from bridge.core.plurals import count_of
from bridge.errors import ConfigError
from bridge.writer.encoding import EventFields, EventRow, check_append, encode_events
from bridge.writer.errors import InvalidEventError, SequenceConflictError
from bridge.writer.events import BIGINT_MAX, Event
from bridge.writer.one_statement import MAX_EVENTS
from bridge.writer.port import EventTable
from bridge.writer.targets import AsyncTarget, SyncTarget, run_async, table_of

__all__ = ["append", "append_async"]

_UNIQUE_VIOLATION = "23505"
_DUPLICATE_ENTRY = 1062


def append(
    target: SyncTarget,
    persistence_id: str | int | UUID,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    schema: str | None = None,
    counted: bool = False,
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Append events to one entity in the caller's transaction, without committing.

    All events are stored or none. Of two concurrent appends to one entity, the second waits for the
    first one's transaction, and conflicts unless that rolls back. `expected_sequence_nr` is checked
    even if `events` is empty.

    Args:
        target: a connection or session of SQLAlchemy, or a connection of psycopg 3 or Django, to
            the journal's database. Its statements must not commit by themselves.
        persistence_id: the entity's id: 1 to 255 characters, none of them NUL. An integer or a
            UUID names the same entity as its string.
        events: stored in this order, with consecutive sequence numbers.
        expected_sequence_nr: the entity's last sequence number as the caller knows it, or 0 for a
            new entity. None appends after the current last event; a concurrent append can still
            conflict.
        schema: the table's schema; None uses the connection's `schema_translate_map` or search
            path.
        counted: the journal has `ordering: counter`. This blocks all other appends until the
            transaction ends, so append last.
        now_ms: the clock for events without a timestamp, in ms since 1970-01-01 UTC.

    Returns:
        The entity's new last sequence number.

    Raises:
        InvalidEventError: an event or argument is invalid; nothing was sent to the database.
        SequenceConflictError: another writer has appended; the transaction remains usable.
        ConfigError: `target` is not a transactional connection or session.
    """
    persistence_id = check_append(persistence_id, expected_sequence_nr, len(events))
    encoded = encode_events(persistence_id, events, now_ms)
    table = table_of("append", target, schema)
    with span_hooks.append(persistence_id, encoded):
        return _append(persistence_id, encoded, expected_sequence_nr, table, counted=counted)


async def append_async(
    target: AsyncTarget,
    persistence_id: str | int | UUID,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    schema: str | None = None,
    counted: bool = False,
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Run `append` on an asyncio connection of SQLAlchemy, psycopg 3 or asyncpg, or a session."""
    persistence_id = check_append(persistence_id, expected_sequence_nr, len(events))
    encoded = encode_events(persistence_id, events, now_ms)
    store = partial(_append, persistence_id, encoded, expected_sequence_nr, counted=counted)
    with span_hooks.append(persistence_id, encoded):
        return await run_async("append", target, schema, store)


def _append(
    persistence_id: str,
    encoded: list[EventFields],
    expected_sequence_nr: int | None,
    table: EventTable,
    *,
    counted: bool,
) -> int:
    table.join_transaction()
    if 0 < len(encoded) <= MAX_EVENTS and not counted:
        before, is_stored = table.append_at_once(persistence_id, expected_sequence_nr, encoded)
        if before is not None:
            if is_stored:
                return before + len(encoded)
            found = table.head(persistence_id)
            raise SequenceConflictError(persistence_id, expected=before, found=found)
    head = table.head(persistence_id)
    expected = head if expected_sequence_nr is None else expected_sequence_nr
    if head != expected:
        raise SequenceConflictError(persistence_id, expected=expected, found=head)
    last = head + len(encoded)
    if last > BIGINT_MAX:
        events = count_of(len(encoded), "more event")
        raise InvalidEventError(
            f"append to {persistence_id!r}: {events} after {head} would exceed the largest "
            "sequence number",
            "sequence numbers start at 1; check why this entity's last one is so high",
            field="events",
            index=None,
        )
    rows: list[EventRow] = [
        {"persistence_id": persistence_id, "sequence_nr": number, **fields}
        for number, fields in enumerate(encoded, head + 1)
    ]
    if rows:
        _insert(table, rows, expected, counted=counted)
    return last


def _insert(table: EventTable, rows: list[EventRow], expected: int, *, counted: bool) -> None:
    try:
        # A failed INSERT would doom the caller's transaction on PostgreSQL; the savepoint confines
        # it. `txid` stays the top-level transaction's id, savepoint or not.
        with table.savepoint():
            table.insert(rows, _take_ids(table, len(rows)) if counted else None)
    except Exception as error:
        violation = table.violation(error)
        if violation is None:
            raise
        persistence_id = rows[0]["persistence_id"]
        found = table.head(persistence_id)
        if not _is_duplicate(violation) and found == expected:
            raise
        # Not chained to SQLAlchemy's own error: its message quotes the payloads.
        conflict = SequenceConflictError(persistence_id, expected=expected, found=found)
        raise conflict from violation


def _take_ids(table: EventTable, count: int) -> int:
    """Allocate `count` ids and return the first. The counter stays locked until the commit."""
    highest = table.advance_counter(count)
    if highest is None:
        raise ConfigError("bridge_counter has no row", "run `bridge init` with ordering counter")
    return highest - count + 1


def _is_duplicate(error: BaseException) -> bool:
    """Return whether a driver's error is a unique violation."""
    states = (getattr(error, name, None) for name in ("sqlstate", "pgcode"))
    return _UNIQUE_VIOLATION in states or error.args[:1] == (_DUPLICATE_ENTRY,)
