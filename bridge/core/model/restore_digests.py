"""Detect a restore that the witness cannot show, by digests of the events published last.

The witness proves that the database has kept everything from before it was written. For the few
seconds since, the cursor carries these digests.
"""

import zlib
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any

from bridge.core.model.cursor import Cursor, EventDigest, LastEvents
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import JournalRow, RowKey, UnreadableRow
from bridge.core.relay.batching import BatchStep, EncodedBlock
from bridge.errors import shortened

__all__ = ["KEPT_EVENTS", "is_witnessed", "last_events_after", "sign_in_log", "sign_of_restore"]

KEPT_EVENTS = 16
"""Enough that an application rarely deletes all of them, few enough for every cursor."""


def last_events_after(cursor: Cursor, steps: Sequence[BatchStep[Any]]) -> LastEvents | None:
    """Return the digests for the cursor that follows `cursor` and these steps.

    Stores without an order get none: a writer there may overwrite the events of a failed append.
    """
    newest = list(islice(_newest_digests(steps), KEPT_EVENTS))
    if not newest or isinstance(cursor.position, WatermarkPosition):
        return cursor.last_events
    older = cursor.last_events.events if cursor.last_events else ()
    return LastEvents(cursor.identity.witness, (*older, *reversed(newest))[-KEPT_EVENTS:])


def is_witnessed(cursor: Cursor) -> bool:
    """Return whether the cursor's witness was written after all its events were read."""
    return cursor.last_events is None or cursor.last_events.witness != cursor.identity.witness


def sign_of_restore(
    cursor: Cursor,
    last_key: Callable[[], RowKey | None],
    read: Callable[[str, int], JournalRow | None],
) -> str | None:
    """Return evidence that the journal was restored to before the cursor; None without any.

    A restore removes the newest events, so the newest event that the journal still has decides. If
    the application may have deleted the newest events, a different event at their position decides.

    Args:
        last_key: finds the shard's last event before the cursor, as the journal has it now.
        read: fetches an event from the journal by its key.
    """
    if cursor.last_events is None or is_witnessed(cursor):
        return None
    events, missing = cursor.last_events.events, None
    for event in reversed(events):
        if event.digest is None:
            continue
        row = read(event.persistence_id, event.sequence_nr)
        if row is None:
            missing = missing or event
        elif _digest(row) == event.digest:
            break
        else:
            return (
                f"event {_shown(*event[:2])} was published with different content than it has now"
            )
    if missing is None or len(events) < KEPT_EVENTS:
        return None
    newest = last_key()
    if newest is None or newest in {RowKey(*event[:2]) for event in events}:
        return None
    return (
        f"event {_shown(*missing[:2])} was published and is gone, and the last event before the "
        f"cursor, {_shown(*newest)}, is not among the last {KEPT_EVENTS} that the relay read"
    )


def sign_in_log(cursor: Cursor, logged: Sequence[JournalRow]) -> str | None:
    """Do as `sign_of_restore` for events that the relay numbers, which no table finds by number.

    Args:
        logged: the log's last events before the cursor, of all shards, oldest first.
    """
    rows = dict(enumerate(logged, last_number(cursor.position) - len(logged) + 1))
    for pid, number, digest in cursor.last_events.events if cursor.last_events else ():
        if digest is None or (row := rows.get(number)) is None or isinstance(row, UnreadableRow):
            continue
        if (row.persistence_id, _digest(row)) != (pid, digest):
            causes = "the database was restored, or `columns` has changed"
            return f"the log has another event in place of {_shown(pid, number)}: {causes}"
    return None


def _newest_digests(steps: Sequence[BatchStep[Any]]) -> Iterator[EventDigest]:
    """Yield the digests of the rows that were newly read from the journal, from the last one."""
    for step in reversed(steps):
        row, parking = step.row, step.parking
        if isinstance(row, EncodedBlock):
            for source in reversed(row.rows):
                yield EventDigest(source.persistence_id, source.sequence_nr, _digest(source))
        elif row is not None and not (parking and parking.released):
            # An operator corrects a parked event in the journal: its content proves nothing.
            digest = None if parking or row.source is None else _digest(row.source)
            yield EventDigest(row.persistence_id, row.sequence_nr, digest)


def _digest(row: JournalRow) -> int:
    """Hash payload and type. The time is left out: some layouts use the time of reading."""
    return zlib.crc32(row.payload or b"", zlib.crc32(ascii(row.event_type or "").encode()))


def _shown(persistence_id: str, sequence_nr: int) -> str:
    return f"{shortened(repr(persistence_id))}/{sequence_nr}"
