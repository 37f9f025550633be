"""Turn the rows and records of an index into findings."""

from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from bridge.journals.ports.verify import RowState, VerifySource
from bridge.reconcile.deleted_rows import explain_by_deletions, unexplained_entities
from bridge.reconcile.index import (
    IN_TOPIC,
    NO_TOPIC,
    Index,
    Origin,
    Pairing,
    RecordEntry,
    RecordState,
    RowEntry,
)
from bridge.reconcile.matchers.number import mark_taken, pair_by_number
from bridge.reconcile.verification.absences import Absences
from bridge.reconcile.verification.captured_offsets import CapturedOffsets
from bridge.reconcile.verification.differences import differing_parts, out_of_order_records
from bridge.reconcile.verification.report import FindingKind, Report

__all__ = ["Comparison", "VerifyFinding"]

_ABSENT = {
    RowState.EXPECTED: FindingKind.MISSING,
    RowState.PENDING: FindingKind.NOT_PUBLISHED_YET,
    RowState.BEFORE_START: FindingKind.BEFORE_START,
}
_NO_SUCH_EVENT = "the journal holds no such event for this topic"

_BY_KEY = "ORDER BY +topic, pid, sequence_nr"
_WITHOUT_ROW = f"""{IN_TOPIC} AND state NOT IN ({RecordState.TAKEN:d}, {RecordState.SURPLUS:d})
{_BY_KEY}, partition, offset"""

# An entity is in order if its records are in the right partition, at offsets that rise with their
# sequence numbers. Only the others are sorted a second time.
_MAY_BE_DISORDERED = f"""
SELECT DISTINCT pid, topic FROM (
  SELECT pid, topic, is_misplaced OR place < lag(place) OVER by_number AS is_odd
  FROM (SELECT pid, topic, sequence_nr, is_misplaced, (era << 48) + offset AS place
        FROM records NOT INDEXED WHERE {IN_TOPIC})
  WINDOW by_number AS (PARTITION BY pid, topic ORDER BY sequence_nr, place))
WHERE is_odd
"""
_IN_OFFSET_ORDER = f"""
pid = ? AND topic = ? AND {IN_TOPIC} AND state <> {RecordState.SURPLUS:d}
ORDER BY era, partition, offset
"""


class VerifyFinding(NamedTuple):
    """A finding about a row or a record.

    Attributes:
        row: the record's row, if the finding is that their contents differ.
    """

    kind: FindingKind
    entry: RowEntry | RecordEntry
    detail: str | None = None
    row: RowEntry | None = None


class Comparison:
    """Compares the rows of an index with its records, and counts those that agree.

    Args:
        captured: Kafka's state before reading, including the parked events.
        absences: explains rows without a record. None if only new rows of the entities are given;
            all then count as missing, and purged rows are absent.
        on_ahead: called with each record that was published after the captured cursor.
    """

    def __init__(
        self,
        report: Report,
        index: Index,
        captured: CapturedOffsets,
        absences: Absences | None = None,
        on_ahead: Callable[[RecordEntry], None] = lambda _: None,
    ) -> None:
        self._report = report
        self._index = index
        self._captured = captured
        self._absences = absences
        self._on_ahead = on_ahead

    def findings(self, source: VerifySource | None) -> Iterator[VerifyFinding]:
        """Yield everything but the events that agree.

        Args:
            source: shows which rows the application has deleted; None if it may have deleted any.
        """
        index, report = self._index, self._report
        is_plain = f"state = {RowState.EXPECTED:d} AND copies = 1 AND NOT gone"
        pair_by_number(index, is_plain if report.keys_only else f"{is_plain} AND payload NOTNULL")
        mark_taken(index)
        equal = index.count("rows", f"pairing = {Pairing.EQUAL:d}")
        report.paired += equal
        report.compared += 0 if report.keys_only else equal

        for row in index.rows(f"pairing = {Pairing.NONE:d} {_BY_KEY}"):
            if row.copies > 1 and row.state != RowState.BEFORE_START:
                yield VerifyFinding(FindingKind.REPEATED_KEY, row, f"{row.copies} rows")
            records = index.records_of(row.event)
            yield from self._of_records(row, records) if records else self._of_absent(row)
        yield from self._without_row(source)
        for key in index.select(_MAY_BE_DISORDERED):
            for record, how in out_of_order_records(index.records(_IN_OFFSET_ORDER, *key)):
                yield VerifyFinding(FindingKind.INVERTED, record, how)

    def _of_records(self, row: RowEntry, records: list[RecordEntry]) -> Iterator[VerifyFinding]:
        first, *repeats = records
        self._index.update(first, state=RecordState.TAKEN)
        self._report.paired += len(records) - row.gone
        if row.state == RowState.PENDING:
            self._on_ahead(first)
        if row.gone:
            yield VerifyFinding(FindingKind.COMPACTED, first)
        for record in repeats:
            self._index.update(record, state=RecordState.SURPLUS)
            kind = FindingKind.LOST if self._is_lost(record) else FindingKind.DUPLICATED
            yield VerifyFinding(kind, record)
        yield from self._of_content(row, records)

    def _of_content(self, row: RowEntry, records: Sequence[RecordEntry]) -> Iterator[VerifyFinding]:
        """The content agrees if any record with the row's number has it."""
        if self._report.keys_only or row.copies != 1 or row.gone:
            return
        first = records[0]
        if row.payload is None:
            yield VerifyFinding(FindingKind.UNREADABLE, first)
            return
        if not all(differing_parts(row, record) for record in records):
            self._report.compared += 1
            self._index.update(row, is_proven=True)
            return
        is_withheld = self._captured.withheld_as(row.pid, row.sequence_nr) is not None
        if (row.state != RowState.EXPECTED or is_withheld) and self._is_lost(first):
            yield VerifyFinding(FindingKind.LOST, first)  # the row is a new, unpublished event
        else:
            parts = ", ".join(differing_parts(row, first))
            yield VerifyFinding(FindingKind.CHANGED, first, f"different {parts}", row)

    def _of_absent(self, row: RowEntry) -> Iterator[VerifyFinding]:
        state, absences = RowState(row.state), self._absences
        is_due = state in (RowState.EXPECTED, RowState.PURGED)
        withheld_as = self._captured.withheld_as(row.pid, row.sequence_nr)
        if withheld_as is not None and state is not RowState.BEFORE_START:
            yield VerifyFinding(withheld_as, row)
        elif is_due and row.topic == NO_TOPIC:
            yield VerifyFinding(FindingKind.UNREADABLE, row, "its key or its tags cannot be read")
        elif is_due and absences and (explained := absences.explain(row)):
            kind, detail = explained
            yield VerifyFinding(kind, row, detail)
        elif state is not RowState.PURGED:
            yield VerifyFinding(_ABSENT[state], row)
        elif absences:  # it is published, but possibly after the offsets were captured
            absences.add_later()
            if later := self._index.records_of(row.event, Origin.LATER):
                yield from self._of_content(row._replace(state=RowState.EXPECTED), later)
            else:
                yield VerifyFinding(FindingKind.MISSING, row)

    def _without_row(self, source: VerifySource | None) -> Iterator[VerifyFinding]:
        index = self._index
        if source is not None:
            for entities in unexplained_entities(index):
                explain_by_deletions(index, source, entities, with_rows=self._absences is None)
        explained = None
        for record in index.records(_WITHOUT_ROW):
            is_deleted = source is None or record.state != RecordState.FREE
            is_first = record.event != explained
            # A row whose topics are unknown explains a record in any topic, and counts for it.
            as_unrouted = "pid = ? AND topic = ? AND sequence_nr = ?"
            is_unrouted = index.has("rows", as_unrouted, record.pid, NO_TOPIC, record.sequence_nr)
            if is_first and (is_unrouted or is_deleted):
                explained = record.event
                if not is_unrouted:
                    yield VerifyFinding(FindingKind.COMPACTED, record)
                continue
            index.update(record, state=RecordState.SURPLUS)
            if not is_deleted and self._is_lost(record):
                yield VerifyFinding(FindingKind.LOST, record)
            elif is_deleted or is_unrouted:
                yield VerifyFinding(FindingKind.DUPLICATED, record)
            else:
                yield VerifyFinding(FindingKind.UNEXPECTED, record, _NO_SUCH_EVENT)

    def _is_lost(self, record: RecordEntry) -> bool:
        return self._captured.is_lost(record.pid, record.sequence_nr)
