"""Pass only the records that a journal's topics lack, while a command publishes the journal.

Writers may go on after the command's comparison, so each page is compared with the index again.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence

from bridge.core.model.rows import JournalRow, UnreadableRow, persistence_id_bytes
from bridge.core.relay.batching import Encoded, EncodedRow, single_rows
from bridge.reconcile.index import IS_PRESENT, NO_TOPIC, Index, Origin, RowEntry
from bridge.reconcile.matchers.number import match_by_number
from bridge.records.outbound import OutboundRecord, mark_late
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_names import TopicNames

__all__ = ["UnpublishedFilter", "fingerprint", "was_discarded"]

EntryMaker = Callable[[JournalRow, int, str], RowEntry]
"""Describes a row, given its rank and one of its topics."""

_INCOMPLETE = f"SELECT fingerprint FROM rows WHERE NOT {IS_PRESENT} AND fingerprint NOTNULL"

# A row that all its topics have is settled. Of any other row, the topics that have it are noted.
_SETTLE = (
    "CREATE TABLE settled (fingerprint INTEGER PRIMARY KEY)",
    f"""INSERT OR IGNORE INTO settled SELECT fingerprint FROM rows
    WHERE fingerprint NOT IN ({_INCOMPLETE}) AND fingerprint NOTNULL ORDER BY 1""",
    f"""INSERT INTO records (topic, pid, sequence_nr, origin)
    SELECT topic, pid, sequence_nr, {Origin.CONFIRMED:d} FROM rows
    WHERE {IS_PRESENT} AND (fingerprint ISNULL OR fingerprint IN ({_INCOMPLETE}))""",
)
_UNSETTLED = "SELECT key FROM json_each(?) WHERE value NOT IN settled ORDER BY key"
_IN_A_TOPIC = f"pid = ? AND (sequence_nr = ? OR event_id = ?) AND origin = {Origin.TOPIC:d}"
_IS_OVERTAKEN = f"""
topic = ? AND pid = ? AND sequence_nr >= ? AND origin IN ({Origin.TOPIC:d}, {Origin.SKIPPED:d})
"""


def fingerprint(row: JournalRow) -> int:
    """Return a hash that identifies a row when this process reads the journal again.

    It leaves out the payload, which may be redacted meanwhile, and the time, which may be that of
    the read. A number enters as a string, because -1 and -2 have the same hash.
    """
    return hash((row.persistence_id, str(row.sequence_nr), row.tags, row.metadata))


def was_discarded(ledger: ParkedLedger, row: JournalRow) -> bool:
    """Return whether an event was discarded. A row newer than the request reuses its number."""
    request = ledger.discarded.get((row.persistence_id, row.sequence_nr))
    return request is not None and row.timestamp_ms <= request.requested_at_ms


def _by_number_alone(row: JournalRow, rank: int, topic: str) -> RowEntry:
    pid = persistence_id_bytes(row.persistence_id)
    return RowEntry(topic, pid, row.sequence_nr, rank=rank, by_id_alone=True)


class UnpublishedFilter:
    """A :class:`bridge.relay.shard.ports.RowFilter`. Its first call replaces the index's rows.

    An event is left out if it has a record, was discarded, or is noted as `SKIPPED` or `CONFIRMED`.

    Args:
        entry_of, match: those of the command's comparison. By default a record with a row's
            sequence number is its event.
        may_duplicate: an event may be parked although one of its topics has it.
    """

    def __init__(
        self,
        index: Index,
        names: TopicNames,
        ledger: ParkedLedger,
        entry_of: EntryMaker = _by_number_alone,
        match: Callable[[Index], None] = match_by_number,
        *,
        may_duplicate: bool = False,
    ) -> None:
        self._index = index
        self._names = names
        self._ledger = ledger
        self._entry_of = entry_of
        self._match = match
        self._may_duplicate = may_duplicate
        self._has_begun = False

    def unsettled(self, rows: Sequence[JournalRow]) -> list[JournalRow]:
        self._begin()
        fingerprints = json.dumps(list(map(fingerprint, rows)))
        return [rows[at] for (at,) in self._index.select(_UNSETTLED, fingerprints)]

    def filter_rows(
        self, rows: Sequence[Encoded[OutboundRecord]]
    ) -> list[EncodedRow[OutboundRecord]]:
        self._begin()
        singles = single_rows(rows)
        # A row without records is passed on only to be parked.
        due = {at: _source(row) for at, row in enumerate(singles) if row.records or row.problem}
        return [self._only(singles[rank], entries) for rank, entries in self._lacking(due).items()]

    def _begin(self) -> None:
        """Keep what the command has found, before the pages replace its rows."""
        if not self._has_begun:
            self._has_begun = True
            for statement in _SETTLE:
                self._index.execute(statement)

    def _lacking(self, rows: dict[int, JournalRow]) -> dict[int, list[RowEntry]]:
        """Compare rows with the index, and return by rank the entries that need a record."""
        index = self._index
        index.execute("DELETE FROM rows")
        index.add_rows(
            self._entry_of(row, rank, topic)
            for rank, row in rows.items()
            if not was_discarded(self._ledger, row)
            for topic in self._topics_of(row)
        )
        self._match(index)
        lacking = defaultdict[int, list[RowEntry]](list)
        for entry in index.rows(f"NOT {IS_PRESENT} ORDER BY rowid"):
            if not index.is_known(entry.event, Origin.SKIPPED, Origin.CONFIRMED):
                lacking[entry.rank].append(entry)
        return lacking

    def _topics_of(self, row: JournalRow) -> Iterable[str]:
        if isinstance(row, UnreadableRow) and not row.tags_known:  # any topic may lack it
            return (NO_TOPIC,)
        return self._names.of_tags(row.tags) or (NO_TOPIC,)

    def _only(
        self, row: EncodedRow[OutboundRecord], lacking: list[RowEntry]
    ) -> EncodedRow[OutboundRecord]:
        """Keep the records of these topics; they are late if one has this or a higher number."""
        topics = {entry.topic for entry in lacking}
        kept = [at for at, record in enumerate(row.records) if record.topic in topics]
        row = row._replace(
            records=tuple(row.records[at] for at in kept),
            partitions=tuple(row.partitions[at] for at in kept),
            is_partial=not self._may_duplicate and self._has_a_record(_source(row), lacking),
        )
        is_late = any(self._index.has("records", _IS_OVERTAKEN, *entry.event) for entry in lacking)
        return mark_late(row) if is_late else row

    def _has_a_record(self, row: JournalRow, lacking: list[RowEntry]) -> bool:
        entry = lacking[0]
        if entry.topic != NO_TOPIC:
            return len(lacking) < len(set(self._topics_of(row)))
        return self._index.has("records", _IN_A_TOPIC, entry.pid, entry.sequence_nr, entry.event_id)


def _source(row: EncodedRow[OutboundRecord]) -> JournalRow:
    if row.source is None:
        raise ValueError("a row of the journal has a source")
    return row.source
