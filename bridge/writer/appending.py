"""Append events to `bridge_events` through SQLAlchemy, inside the caller's transaction."""

from collections.abc import Callable, Sequence
from typing import Any
from uuid import UUID

from sqlalchemy import Connection, false, insert, select, update
from sqlalchemy.exc import IntegrityError

from bridge.errors import ConfigError
from bridge.writer.encoding import EventRow, check_append, encode_events, wall_clock_ms
from bridge.writer.errors import InvalidEventError, SequenceConflictError
from bridge.writer.events import BIGINT_MAX, Event
from bridge.writer.reading import head_of
from bridge.writer.tables import bridge_counter, bridge_events, counted_events
from bridge.writer.targets import AsyncTarget, SyncTarget, connection_of, in_schema, run_sync

__all__ = ["append", "append_async"]

_UNIQUE_VIOLATION = "23505"
_DUPLICATE_ENTRY = 1062


def append(
    target: SyncTarget,
    persistence_id: str | UUID,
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
        target: a connection or session of the journal's database, not in AUTOCOMMIT.
        persistence_id: the entity's id: a UUID, or 1 to 255 characters, none of them NUL.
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
    connection = connection_of("append", target)
    options = in_schema(schema)
    _enter_transaction(connection, options)
    head = head_of(connection, persistence_id, options)
    expected = head if expected_sequence_nr is None else expected_sequence_nr
    if head != expected:
        raise SequenceConflictError(persistence_id, expected=expected, found=head)
    last = head + len(encoded)
    if last > BIGINT_MAX:
        raise InvalidEventError(
            f"append to {persistence_id!r}: {len(encoded)} more events after {head} exceed the "
            "largest sequence number",
            "sequence numbers start at 1; check why this entity's last one is so high",
            field="events",
            index=None,
        )
    rows: list[EventRow] = [
        {"persistence_id": persistence_id, "sequence_nr": number, **fields}
        for number, fields in enumerate(encoded, head + 1)
    ]
    if rows:
        _insert(connection, rows, expected, options, counted=counted)
    return last


async def append_async(
    target: AsyncTarget,
    persistence_id: str | UUID,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    schema: str | None = None,
    counted: bool = False,
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Run `append` on an asyncio connection or session of SQLAlchemy."""

    def run(sync_target: SyncTarget) -> int:
        return append(
            sync_target,
            persistence_id,
            events,
            expected_sequence_nr=expected_sequence_nr,
            schema=schema,
            counted=counted,
            now_ms=now_ms,
        )

    return await run_sync("append", target, run)


def _enter_transaction(connection: Connection, options: dict[str, Any]) -> None:
    """Ensure that a transaction is open in the database, and not only in SQLAlchemy."""
    if connection.dialect.name == "sqlite":
        # Taking the write lock before reading the head makes the head final: SQLite has one writer
        # at a time. Python's sqlite3 begins a transaction only at a writing statement; without
        # this one the savepoint would be outermost, and its release a commit.
        nothing = update(bridge_events).values(event_type="").where(false())
        connection.execute(nothing, execution_options=options)
        driver_connection: Any = connection.connection.driver_connection
        autocommit = not driver_connection.in_transaction
    else:
        if not connection.in_transaction():
            connection.begin()
        dbapi_connection: Any = connection.connection.dbapi_connection
        try:
            autocommit = connection.dialect.detect_autocommit_setting(dbapi_connection)
        except NotImplementedError:  # not every dialect supports it
            autocommit = connection.get_execution_options().get("isolation_level") == "AUTOCOMMIT"
    if autocommit:
        raise ConfigError(
            "append got a connection in AUTOCOMMIT mode: its events would not commit together "
            "with your own changes",
            "use a connection with transactions (leave isolation_level at its default)",
        )


def _insert(
    connection: Connection,
    rows: list[EventRow],
    expected: int,
    options: dict[str, Any],
    *,
    counted: bool,
) -> None:
    try:
        # A failed INSERT would doom the caller's transaction on PostgreSQL; the savepoint confines
        # it. `txid` stays the top-level transaction's id, savepoint or not.
        with connection.begin_nested():
            if counted:
                first = _take_ids(connection, len(rows), options)
                numbered = [{**row, "ordering": id_} for id_, row in enumerate(rows, first)]
                connection.execute(insert(counted_events), numbered, execution_options=options)
            else:
                connection.execute(insert(bridge_events), rows, execution_options=options)
    except IntegrityError as error:
        persistence_id = rows[0]["persistence_id"]
        found = head_of(connection, persistence_id, options)
        if not _is_duplicate(error.orig) and found == expected:
            raise
        # Not chained to SQLAlchemy's own error: its message quotes the payloads.
        conflict = SequenceConflictError(persistence_id, expected=expected, found=found)
        raise conflict from error.orig


def _take_ids(connection: Connection, count: int, options: dict[str, Any]) -> int:
    """Allocate `count` ids and return the first. The counter stays locked until the commit."""
    last = bridge_counter.c.last
    taken = connection.execute(
        update(bridge_counter).values(last=last + count), execution_options=options
    )
    if not taken.rowcount:
        raise ConfigError("bridge_counter has no row", "run `bridge init` with ordering counter")
    highest: int = connection.execute(select(last), execution_options=options).scalar_one()
    return highest - count + 1


def _is_duplicate(error: BaseException | None) -> bool:
    """Return whether a driver's error is a unique violation."""
    if getattr(error, "sqlstate", None) == _UNIQUE_VIOLATION:
        return True
    return error is not None and error.args[:1] == (_DUPLICATE_ENTRY,)
