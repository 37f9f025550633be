"""Put the selected records and rows into the index, and report those that cannot be compared."""

import json
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache, partial

from bridge.admin.context import JournalContext
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.partitioners import partition_by
from bridge.journals.ports.verify import RowState, SourceEvent
from bridge.reconcile.event_facts import event_id_fields
from bridge.reconcile.index import NO_TOPIC, Index, RowEntry
from bridge.reconcile.loading import CONTENT_COLUMNS, ID_COLUMNS, RECORD_COLUMNS, record_values
from bridge.reconcile.report import Example, shown_id
from bridge.reconcile.topics import TopicRecord
from bridge.reconcile.verification.captured_offsets import CapturedOffsets
from bridge.reconcile.verification.differences import WRONG_PARTITION
from bridge.reconcile.verification.report import FindingKind, Report
from bridge.reconcile.verification.selection import Selection

__all__ = ["SelectedRecords", "add_source_rows", "drop_incomparable_rows"]

_KEYS_CACHED = 50_000
_STAND_IN = STAND_IN_PREFIX.encode()
_NO_CONTENT = (None, None, None, 0)
_NO_TAGS = "[]"
_NOT_COPIED = "the trigger has not copied this row, or its id or payload was changed since"

_REPEATED_KEYS = """
SELECT pid, topic, sequence_nr FROM rows GROUP BY pid, topic, sequence_nr HAVING count(*) > 1
"""
_OF_EVENT = "pid = ?1 AND topic = ?2 AND sequence_nr = ?3"
_MERGE = f"""
UPDATE rows SET (state, gone, {CONTENT_COLUMNS}, copies) = (
  SELECT min(state), min(gone), max(payload), max(event_type), max(time_ms), max(shift_ms),
         sum(copies)
  FROM rows WHERE {_OF_EVENT})
WHERE rowid = (SELECT min(rowid) FROM rows WHERE {_OF_EVENT})
"""
_DROP_MERGED = f"""
DELETE FROM rows WHERE {_OF_EVENT} AND rowid > (SELECT min(rowid) FROM rows WHERE {_OF_EVENT})
"""


class SelectedRecords:
    """Adds the records of the selected entities to an index, and counts them in the report."""

    def __init__(self, report: Report, captured: CapturedOffsets, selection: Selection) -> None:
        self._report = report
        self._captured = captured
        self._partition_of: Callable[[bytes, int], int] = lru_cache(_KEYS_CACHED)(
            partial(partition_by, captured.key_hash)
        )
        self._holds: Callable[[bytes], bool] = lru_cache(_KEYS_CACHED)(selection.holds)
        self._everything = selection.everything

    def wants(self, topic: str, partition: int, key: bytes | None) -> bool:
        """Return whether a record is selected. A record in the wrong partition always is.

        It requires that keys are persistence ids.
        """
        if key is None or self._holds(key) or topic in self._captured.grown:
            return True
        return self._partition_of(key, self._captured.partitions[topic]) != partition

    def add(self, index: Index, records: Iterable[TopicRecord]) -> None:
        """Store the records, and report those that are malformed, late or misplaced."""
        index.add("records", f"{RECORD_COLUMNS}, era, is_misplaced", self._entries(records))

    def _entries(self, records: Iterable[TopicRecord]) -> Iterator[tuple[object, ...]]:
        report, counts, grown = self._report, self._captured.partitions, self._captured.grown
        for record in records:
            topic, partition, key = record.topic, record.partition, record.key
            if key is None or record.sequence_nr is None:
                self._report_foreign(record)
                continue
            era = grown[topic].count_at(partition, record.offset) if topic in grown else 0
            home = self._partition_of(record.other_key or key, era or counts[topic])
            is_selected = self._everything or self._holds(key)
            if not is_selected and home == partition:
                continue
            report.records += 1
            if record.late:
                report.add(FindingKind.LATE, _example(record, None))
            if is_selected:
                yield *record_values(record), era, 0 if home == partition else 1
            else:
                report.add(FindingKind.INVERTED, _example(record, WRONG_PARTITION))

    def _report_foreign(self, record: TopicRecord) -> None:
        """Report a record that the journal's relay did not write."""
        cut_over = self._captured.cut_over
        is_known = cut_over is not None and (
            record.is_foreign or record.offset < cut_over.end(record.topic, record.partition)
        )
        self._report.records += 1
        if is_known:
            self._report.add(FindingKind.FOREIGN, _example(record, None))
        else:
            self._report.add(FindingKind.UNEXPECTED, _example(record, record.problem))


def _example(record: TopicRecord, detail: str | None) -> Example:
    name = None if record.key is None else shown_id(record.key)
    return Example(record.topic, record.partition, record.offset, name, record.sequence_nr, detail)


def add_source_rows(
    context: JournalContext,
    index: Index,
    report: Report,
    rows: Iterable[SourceEvent],
    with_ids: bool = False,
    *,
    with_receipts: bool = False,
) -> None:
    """Store each row once for each topic that should have its record.

    A row gets `NO_TOPIC` if its topics are unknown, or if it is parked for having too many or none.
    """
    names, max_tags = context.names, context.config.relay.max_tags
    columns = f"topic, pid, sequence_nr, state, gone, copies, {CONTENT_COLUMNS}, tags"
    if with_ids:
        columns += f", rank, {ID_COLUMNS}, id_text, rising_id, receipt"

    def entries() -> Iterator[tuple[object, ...]]:
        for rank, row in enumerate(rows):
            pid, sequence_nr, tags, state, gone = row
            is_stand_in = pid.startswith(_STAND_IN)
            is_routed = row.tags_known and len(tags) <= max_tags and not is_stand_in
            topics = names.of_tags(tags) if is_routed else (NO_TOPIC,)
            noted_tags = ""
            if not (topics or tags):
                topics, noted_tags = (NO_TOPIC,), _NO_TAGS
            elif with_receipts and all(names.routes((tag,)) for tag in tags):
                noted_tags = json.dumps(tags) if tags else '[""]'
            report.rows += not gone
            copies = 0 if gone or is_stand_in else 1
            fields = (
                pid,
                sequence_nr,
                int(state),
                int(gone),
                copies,
                *(row.content or _NO_CONTENT),
                noted_tags,
            )
            if with_ids:
                fields += (
                    rank,
                    *event_id_fields(row.event_id),
                    row.event_id,
                    row.rising_id,
                    row.digest,
                )
            for topic in topics:
                yield topic, *fields

    index.add("rows", columns, entries())


def drop_incomparable_rows(index: Index, report: Report, captured: CapturedOffsets) -> None:
    """Leave one entry for each event that can have a record. The rows must have their numbers."""
    for row in index.rows("topic = ? OR state >= ?", NO_TOPIC, RowState.NOT_COPIED):
        if not _is_comparable(row, report, captured):
            index.execute("DELETE FROM rows WHERE rowid = ?", row.rowid)

    # An event may come both from its row and from its copy, and a faulty table repeats a key.
    index.sort_by_number("rows")
    for event in index.select(f"SELECT * FROM ({_REPEATED_KEYS}) ORDER BY +pid"):
        index.execute(_MERGE, *event)
        index.execute(_DROP_MERGED, *event)


def _is_comparable(row: RowEntry, report: Report, captured: CapturedOffsets) -> bool:
    is_withheld = captured.withheld_as(row.pid, row.sequence_nr) is not None
    if row.tags == _NO_TAGS:  # an outbox row is parked for that, but an event store's is not
        return is_withheld and row.state < RowState.NOT_COPIED
    if row.state < RowState.NOT_COPIED:
        return not (is_withheld and row.pid.startswith(_STAND_IN))  # those come from the ledger

    # Its identity includes the payload: by keys alone, a rewritten row looks like a missed one.
    is_missed = row.state == RowState.NOT_COPIED and not report.keys_only
    kind = FindingKind.MISSING if is_missed else FindingKind.UNIDENTIFIED
    detail = _NOT_COPIED if is_missed else None
    report.add(kind, Example(row.topic or None, None, None, shown_id(row.pid), None, detail))
    return False
