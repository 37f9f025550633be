"""Match rows with the events that a cut-over has left to a poller, where an event id is lacking.

The cut-over's notes then give only each event's key and sequence number. Their own time helps: a
row that was written later is none of those events.
"""

from collections.abc import Iterator

from bridge.admin.context import JournalContext
from bridge.kafka.admin.topics import parked_topic_name
from bridge.reconcile.index import (
    IS_PRESENT,
    Index,
    Origin,
    Pairing,
    RecordEntry,
    RecordState,
    RowEntry,
)
from bridge.reconcile.retention import CLOCK_SKEW_MS
from bridge.reconcile.topics import read_messages
from bridge.records.cut_over import SUMMARY_NOTE
from bridge.records.parked_codec import note_key

__all__ = ["UnidentifiedEvents", "cut_over_time", "match_with_cut_over"]

_IS_LEFT = f"origin = {Origin.CUT_OVER:d}"

# A restore can hand a number out again, but only to a row that is later than the cut-over.
_PAIR = f"""
UPDATE rows SET record = NULL, pairing = CASE WHEN by_id_alone OR time_ms BETWEEN 1 AND ?
  THEN {Pairing.SAME:d} ELSE {Pairing.UNKNOWN:d} END
WHERE NOT {IS_PRESENT} AND EXISTS (
  SELECT 1 FROM records
  WHERE (records.pid, records.topic, records.sequence_nr) = (rows.pid, rows.topic, rows.sequence_nr)
    AND {_IS_LEFT} AND (records.event_id IS NULL OR foreign_id IS NULL))
"""
_FIRST_FREE = f"""
pid = ? AND state = {RecordState.FREE:d} AND {_IS_LEFT} AND (event_id IS NULL OR ? IS NULL)
ORDER BY sequence_nr LIMIT 1
"""


def cut_over_time(context: JournalContext) -> int | None:
    """Return when the journal's cut-over has finished; raises `BridgeError`."""
    spans = context.whole_topics([parked_topic_name(context.config.app, context.name)])
    messages = (message for _, message in read_messages(context.brokers.settings, spans))
    key = note_key(SUMMARY_NOTE)
    return max((note.timestamp()[1] for note in messages if note.key() == key), default=None)


def match_with_cut_over(index: Index, finished_ms: int) -> None:
    """Pair the rows that have kept their sequence numbers, and have no record."""
    index.sort_by_number()
    index.execute(_PAIR, finished_ms)


class UnidentifiedEvents:
    """Finds the candidates for rows that a new trigger has numbered."""

    def __init__(self, index: Index, finished_ms: int) -> None:
        self._index = index
        self._latest_ms = finished_ms + CLOCK_SKEW_MS
        self._lack_ids = index.has("records", f"{_IS_LEFT} AND event_id IS NULL")

    def first_free(self, row: RowEntry) -> Iterator[RecordEntry]:
        """Yield the first event of the row's key that the row may be, and no other row has."""
        if (self._lack_ids or row.event_id is None) and (row.time_ms or 0) <= self._latest_ms:
            self._index.sort("records", "pid, state, origin, sequence_nr")
            yield from list(self._index.records(_FIRST_FREE, row.pid, row.event_id))
