"""Match the rows that a new trigger has numbered with the events of its earlier installation.

A trigger's record need not carry its row's id, so events are also matched by their content. Each
row gets at most one event, and the other way round. Equal events of one key match in their order.
"""

from collections.abc import Iterable, Iterator
from itertools import chain

from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import ROUNDING_MS, RowFacts, is_rewritten, is_same_event
from bridge.reconcile.index import Index, Origin, Pairing, RecordEntry, RecordState, RowEntry
from bridge.reconcile.matchers.cut_over import UnidentifiedEvents

__all__ = ["match_with_earlier"]

_IS_FREE = f"pid = ? AND state = {RecordState.FREE:d} AND origin <> {Origin.FOREIGN:d}"
_BY_ID = f"{_IS_FREE} AND event_id = ? ORDER BY +sequence_nr"
# The row or the record has no event id. A cut-over's events have no time, so they are left out.
_WITHOUT_ID = f"{_IS_FREE} AND (event_id IS NULL OR ? IS NULL) AND time_ms BETWEEN ? AND ?"
_BY_PAYLOAD = f"{_WITHOUT_ID} AND payload IS ? ORDER BY sequence_nr LIMIT 1"
_REMAINING = f"{_WITHOUT_ID} AND sequence_nr > ? ORDER BY sequence_nr LIMIT 1"
_SORTED_BY = ("event_id", "payload, sequence_nr", "sequence_nr", "time_ms")

_TAKE = f"""
UPDATE records SET state = {RecordState.TAKEN:d}
WHERE pid = ? AND state = {RecordState.FREE:d} AND sequence_nr = ?
"""


def match_with_earlier(index: Index, *, by_payload: bool, cut_over_ms: int | None = None) -> None:
    """Pair each row as `SAME` or `UNKNOWN` with an event, or leave it unpaired.

    Args:
        by_payload: a row that has an event's id is that event, whatever its payload.
        cut_over_ms: the `cut_over_time`, if the index has a cut-over's events.
    """
    for columns in _SORTED_BY:
        index.sort("records", f"pid, state, {columns}")

    # First the unchanged rows, so that a rewritten one cannot take their events.
    for row in index.rows("true ORDER BY rowid"):
        _take(index, row, row.id_facts, _with_payload(index, row))

    unidentified = UnidentifiedEvents(index, cut_over_ms) if cut_over_ms else None
    previous = 0
    for row in index.rows("true ORDER BY rowid"):
        if row.record is not None:
            [(previous,)] = index.select(
                "SELECT sequence_nr FROM records WHERE rowid = ?", row.record
            )
            continue
        # Without an id or a time, any event whose row was deleted could be this row's. But old
        # rows are deleted first, so only the events after the previous row's are candidates.
        after = previous if row.time_ms is None else 0
        by_id = list(index.records(_BY_ID, row.pid, row.event_id))
        without_id = list(index.records(_REMAINING, row.pid, row.event_id, *_times(row), after))
        facts = row.id_facts._replace(payload=None) if by_payload else row.id_facts
        left = unidentified.first_free(row) if unidentified else ()
        _take(index, row, facts, chain(by_id, without_id, left))


def _with_payload(index: Index, row: RowEntry) -> Iterator[RecordEntry]:
    """Yield the events that have the row's payload or lack theirs; those with its id first."""
    payloads = (row.payload, None)
    by_id = list(index.records(_BY_ID, row.pid, row.event_id))
    yield from (record for record in by_id if record.payload in payloads)
    for payload in payloads:
        yield from list(index.records(_BY_PAYLOAD, row.pid, row.event_id, *_times(row), payload))


def _take(index: Index, row: RowEntry, facts: RowFacts, candidates: Iterable[RecordEntry]) -> None:
    """Give a row the first candidate that it may be."""
    for record in candidates:
        others = record.facts(record.event_id)
        answer = is_same_event(facts, others)
        if answer is Answer.NO:
            continue
        # Nothing is published for a parked event, whose row stays parked under its number.
        is_parked = record.origin == Origin.DEAD_LETTER and not is_rewritten(facts, others)
        pairing = Pairing.SAME if answer is Answer.YES or is_parked else Pairing.UNKNOWN
        index.execute(_TAKE, row.pid, record.sequence_nr)  # in all of its topics
        index.update(row, pairing=pairing, record=record.rowid)
        return


def _times(row: RowEntry) -> tuple[int, int]:
    """Return the times that a record without an event id can have."""
    if row.time_ms is None:
        return -(2**63), 2**63 - 1
    return max(-(2**63), row.time_ms - ROUNDING_MS), min(2**63 - 1, row.time_ms + ROUNDING_MS)
