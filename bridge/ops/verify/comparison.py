"""Turn records and journal rows into the findings of one comparison."""

from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache, partial
from typing import NamedTuple, cast

from bridge.admin.progress import ProgressCallback, no_progress, with_progress
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.partitioners import partition_by
from bridge.core.model.rows import persistence_id_bytes
from bridge.envelope.topic_names import TopicNames
from bridge.journals.ports.verify import RowState, SourceEvent, VerifySource
from bridge.ops.verify.absences import Absences
from bridge.ops.verify.captured_offsets import CapturedOffsets
from bridge.ops.verify.merge import (
    ANY_TOPIC,
    WRONG_PARTITION,
    ExpectedRecord,
    FoundRecord,
    MatchOutcome,
    differing_parts,
    flag_out_of_order,
    match,
    out_of_order_records,
)
from bridge.ops.verify.report import Example, FindingKind, Report
from bridge.ops.verify.selected_rows import entity_batches
from bridge.ops.verify.selection import Selection
from bridge.ops.verify.spill import Spill
from bridge.reconcile.topics import TopicRecord

__all__ = ["Comparison", "TopicInterner", "VerifyFinding"]

_KEYS_CACHED = 50_000
_STAND_IN = STAND_IN_PREFIX.encode()
_NO_CONTENT = (None, None, None, None)
_NO_PARTS = (None, None, None)
_NOT_COPIED = "the trigger has not copied this row, or its id or payload was changed since"

_WITHOUT_ROW = (MatchOutcome.UNEXPLAINED, MatchOutcome.GONE)

_KINDS = {
    MatchOutcome.MISSING: FindingKind.MISSING,
    MatchOutcome.NOT_PUBLISHED_YET: FindingKind.NOT_PUBLISHED_YET,
    MatchOutcome.BEFORE_START: FindingKind.BEFORE_START,
    MatchOutcome.GONE: FindingKind.COMPACTED,
    MatchOutcome.DUPLICATED: FindingKind.DUPLICATED,
    MatchOutcome.UNREADABLE: FindingKind.UNREADABLE,
}


class VerifyFinding(NamedTuple):
    """A finding about an expected or actual record."""

    kind: FindingKind
    entry: ExpectedRecord | FoundRecord
    detail: str | None = None


class TopicInterner:
    """Maps topic names to small integers, so that names are not stored with every record."""

    def __init__(self) -> None:
        self.names: list[str] = []
        self._numbers: dict[str, int] = {}

    def of(self, name: str) -> int:
        """Return the topic's integer, assigning one on first use."""
        number = self._numbers.get(name)
        if number is None:
            number = self._numbers[name] = len(self.names)
            self.names.append(name)
        return number


class Comparison:
    """Compares records with rows, and counts both in the report.

    Findings that do not depend on a row are added to the report at once.

    Args:
        captured: Kafka's state before reading, including the parked events.
        numbers: the interner of an earlier comparison, if its records are reused.
        only_new: only new rows of the entities are given, so purged rows are absent.
        absences: explains rows without a record; None counts them all as missing.
        on_ahead: called with each record that was published after the captured cursor.
        on_same: called with topic, persistence id and sequence number of each record that equals
            its row.
    """

    def __init__(
        self,
        report: Report,
        spill: Spill,
        captured: CapturedOffsets,
        selection: Selection,
        numbers: TopicInterner | None = None,
        on_ahead: Callable[[FoundRecord], None] = lambda _: None,
        *,
        only_new: bool = False,
        absences: Absences | None = None,
        on_same: Callable[[str, bytes, int], None] | None = None,
    ) -> None:
        self._on_same = on_same
        self._absences = absences
        self._only_new = only_new
        self.numbers = numbers or TopicInterner()
        self._report = report
        self._spill = spill
        self._captured = captured
        self._on_ahead = on_ahead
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

    def found(self, records: Iterable[TopicRecord]) -> Iterator[FoundRecord]:
        """Convert records for comparison, and report those that are malformed or misplaced."""
        report, number_of, counts = self._report, self.numbers.of, self._captured.partitions
        grown = self._captured.grown
        for record in records:
            topic, partition = record.topic, record.partition
            key, number, other_key = record.key, record.sequence_nr, record.other_key
            if key is None or number is None:
                self._add_foreign(record)
                continue
            selected = self._everything or self._holds(key)
            era = grown[topic].count_at(partition, record.offset) if topic in grown else 0
            count = era or counts[topic]
            if not selected and self._partition_of(other_key or key, count) == partition:
                continue
            report.records += 1
            usual = other_key is None and not era
            home = None if usual else self._partition_of(other_key or key, count)
            at, parts = (partition, record.offset), record.parts or _NO_PARTS
            found = FoundRecord._make(
                (number_of(topic), key, number, *at, record.late, *parts, home, era)
            )
            if record.late:
                report.add(FindingKind.LATE, self.example(VerifyFinding(FindingKind.LATE, found)))
            if selected:
                yield found
            else:
                report.add(
                    FindingKind.INVERTED,
                    self.example(VerifyFinding(FindingKind.INVERTED, found, WRONG_PARTITION)),
                )

    def expected(
        self, rows: Iterable[SourceEvent], names: TopicNames, max_tags: int
    ) -> Iterator[ExpectedRecord]:
        """Return the records that rows should have.

        Args:
            max_tags: a row with more is parked, and counts once.
        """
        report, number_of = self._report, self.numbers.of
        for row in rows:
            pid, seq, tags, state, gone = row
            report.rows += not gone
            routed = row.tags_known and len(tags) <= max_tags
            if state >= RowState.NOT_COPIED:
                self._add_unnumbered(row, names.of_tags(tags) if routed else (None,))
            elif pid.startswith(_STAND_IN):
                if self._captured.withheld_as(pid, seq) is None:  # `stand_ins` has the others
                    yield ExpectedRecord(ANY_TOPIC, pid, seq, state, gone, rows=0)
            elif not routed or (not names.routes(tags) and self._is_withheld(row)):
                yield ExpectedRecord(ANY_TOPIC, pid, seq, state, gone, rows=not gone)
            else:
                rest = (pid, seq, state, gone, *(row.content or _NO_CONTENT), not gone)
                for name in names.of_tags(tags):
                    yield ExpectedRecord._make((number_of(name), *rest))

    def _is_withheld(self, row: SourceEvent) -> bool:
        """Return whether a row without tags is parked or discarded, as an outbox row is."""
        return not row.tags and self._captured.withheld_as(row[0], row[1]) is not None

    def stand_ins(self) -> Iterator[VerifyFinding]:
        """Return the events parked or discarded under a stand-in id, which their rows may lack."""
        for kind, pid, number in self._captured.stand_ins():
            if self._holds(key := persistence_id_bytes(pid)):
                yield VerifyFinding(
                    kind, ExpectedRecord(ANY_TOPIC, key, number, RowState.EXPECTED, 0)
                )

    def findings(
        self, source: VerifySource, progress: ProgressCallback = no_progress
    ) -> Iterator[VerifyFinding]:
        """Compare the rows and records in the spill.

        Args:
            source: identifies the events that the application has deleted.
        """
        spill, report = self._spill, self._report
        found = with_progress(spill.found(), progress, "comparing", report.records)
        records = flag_out_of_order(self._counted(found), self._partition_for, spill.add_disordered)
        if self._absences is not None:
            records = iter(self._absences.observe(records))
        for outcome, entry, row in match(spill.expected(), records, contents=not report.keys_only):
            report.paired -= outcome in _WITHOUT_ROW
            if outcome is MatchOutcome.SAME:
                report.compared += 1
                if self._on_same:
                    self._on_same(self.numbers.names[entry.topic], *entry[1:3])
            elif isinstance(entry, ExpectedRecord):
                yield from self._of_row(outcome, entry)
            elif row is None:
                spill.add_unexplained(entry)
            elif outcome is MatchOutcome.AHEAD:
                self._on_ahead(entry)
            else:
                yield self._of_record(outcome, entry, row)
                if outcome is MatchOutcome.DUPLICATED:
                    spill.set_aside(entry)
        yield from self._unexplained(source)
        for record, how in out_of_order_records(spill.disordered(), self._partition_for):
            yield VerifyFinding(FindingKind.INVERTED, record, how)

    def missing(self, later: Callable[[], Iterable[TopicRecord]]) -> Iterator[VerifyFinding]:
        """Match purged events that had no record against the records published since.

        Args:
            later: reads the records after the captured high watermarks.
        """
        if next(self._spill.unconfirmed(), None) is None:
            return
        number_of, contents = self.numbers.of, not self._report.keys_only
        with Spill() as spill:
            spill.add_expected(
                entry._replace(state=RowState.EXPECTED) for entry in self._spill.unconfirmed()
            )
            spill.add_found(
                FoundRecord(
                    number_of(r.topic),
                    r.key,
                    r.sequence_nr,
                    r.partition,
                    r.offset,
                    r.late,
                    *r.parts or (),
                )
                for r in later()
                if r.key is not None and r.sequence_nr is not None
            )
            for outcome, entry, row in match(spill.expected(), spill.found(), contents=contents):
                self._report.compared += outcome is MatchOutcome.SAME
                if outcome is MatchOutcome.MISSING:
                    yield VerifyFinding(FindingKind.MISSING, entry)
                elif outcome in (MatchOutcome.CHANGED, MatchOutcome.UNREADABLE):
                    yield self._of_record(
                        outcome, cast("FoundRecord", entry), cast("ExpectedRecord", row)
                    )

    def example(self, finding: VerifyFinding) -> Example:
        """Convert a finding for the report."""
        entry = finding.entry
        record = entry if isinstance(entry, FoundRecord) else None
        return Example(
            topic=None if entry.topic == ANY_TOPIC else self.numbers.names[entry.topic],
            partition=record and record.partition,
            offset=record and record.offset,
            persistence_id=entry.persistence_id.decode("utf-8", "backslashreplace"),
            sequence_nr=entry.sequence_nr,
            detail=finding.detail,
        )

    def _counted(self, records: Iterable[FoundRecord]) -> Iterator[FoundRecord]:
        for record in records:
            self._report.paired += 1
            yield record

    def _partition_for(self, topic: int, persistence_id: bytes) -> int:
        count = self._captured.partitions[self.numbers.names[topic]]
        return partition_by(self._captured.key_hash, persistence_id, count)

    def _add_foreign(self, record: TopicRecord) -> None:
        """Report a record that the journal's relay did not write."""
        topic, partition, offset, key, *_ = record
        name = None if key is None else key.decode("utf-8", "backslashreplace")
        cut_over = self._captured.cut_over
        known = cut_over is not None and (
            record.is_foreign or offset < cut_over.end(topic, partition)
        )
        self._report.records += 1
        self._report.add(
            FindingKind.FOREIGN if known else FindingKind.UNEXPECTED,
            Example(topic, partition, offset, name, None, None if known else record.problem),
        )

    def _add_unnumbered(self, row: SourceEvent, topics: Iterable[str | None]) -> None:
        """Report a row that has no sequence number to find its records by."""
        # Its identity includes the payload: by keys alone, a rewritten row looks like a missed one.
        missed = row.state == RowState.NOT_COPIED and not self._report.keys_only
        kind, detail = (
            (FindingKind.MISSING, _NOT_COPIED) if missed else (FindingKind.UNIDENTIFIED, None)
        )
        pid = row.persistence_id.decode("utf-8", "backslashreplace")
        for topic in topics:
            self._report.add(kind, Example(topic, None, None, pid, None, detail))

    def _of_row(self, outcome: MatchOutcome, entry: ExpectedRecord) -> Iterator[VerifyFinding]:
        if outcome is MatchOutcome.REPEATED_KEY:
            yield VerifyFinding(FindingKind.REPEATED_KEY, entry, f"{entry.rows} rows")
            return
        if entry.topic == ANY_TOPIC:
            self._spill.add_unrouted(entry)
        withheld_as = self._captured.withheld_as(entry.persistence_id, entry.sequence_nr)
        is_due = outcome in (MatchOutcome.MISSING, MatchOutcome.PURGED)
        if withheld_as is not None and outcome is not MatchOutcome.BEFORE_START:
            yield VerifyFinding(withheld_as, entry)
        elif is_due and entry.topic == ANY_TOPIC:
            yield VerifyFinding(FindingKind.UNREADABLE, entry, "its key or its tags cannot be read")
        elif is_due and (explained := self._explain(entry)):
            yield VerifyFinding(explained[0], entry, explained[1])
        elif outcome is MatchOutcome.PURGED:
            self._spill.add_unconfirmed(entry)
        else:
            yield VerifyFinding(_KINDS[outcome], entry)

    def _explain(self, entry: ExpectedRecord) -> tuple[FindingKind, str | None] | None:
        if self._absences is None:
            return None
        return self._absences.explain(self.numbers.names[entry.topic], entry)

    def _of_record(
        self, outcome: MatchOutcome, record: FoundRecord, row: ExpectedRecord
    ) -> VerifyFinding:
        if outcome is not MatchOutcome.CHANGED:
            lost = outcome is MatchOutcome.DUPLICATED and self._is_lost(record)
            return VerifyFinding(FindingKind.LOST if lost else _KINDS[outcome], record)
        waits = row.state != RowState.EXPECTED or self._captured.withheld_as(*row[1:3]) is not None
        if waits and self._is_lost(record):  # the row is a new event that is not published yet
            return VerifyFinding(FindingKind.LOST, record)
        return VerifyFinding(
            FindingKind.CHANGED, record, f"different {', '.join(differing_parts(row, record))}"
        )

    def _is_lost(self, record: FoundRecord) -> bool:
        return self._captured.is_lost(record.persistence_id, record.sequence_nr)

    def _unexplained(self, source: VerifySource) -> Iterator[VerifyFinding]:
        for entities in entity_batches(self._spill.unexplained_entities()):
            self._spill.add_kept(source.kept_from(entities))
            self._spill.add_purged(source.purged(entities, with_rows=self._only_new))
        before = None
        for record, compacted, unrouted in self._spill.unexplained():
            if unrouted and record[:3] != before:  # counted with its row
                before = record[:3]
                continue
            if not compacted and self._is_lost(record):
                yield VerifyFinding(FindingKind.LOST, record)
            elif not compacted and not unrouted:
                detail = "the journal holds no such event for this topic"
                yield VerifyFinding(FindingKind.UNEXPECTED, record, detail)
            elif record[:3] == before:
                yield VerifyFinding(FindingKind.DUPLICATED, record)
            else:
                yield VerifyFinding(FindingKind.COMPACTED, record)
                before = record[:3]
                continue
            self._spill.set_aside(record)
