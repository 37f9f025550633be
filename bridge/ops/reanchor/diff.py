"""Compare a restored journal with its topics."""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from typing import NamedTuple, TextIO

from bridge.core.model.cursor import Cursor
from bridge.core.model.losses import Losses
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.envelope.cut_over import CutOver
from bridge.envelope.records import TopicFacts
from bridge.journals.shared.restores.witness import (
    AFTER_FLUSH,
    FLUSHED,
    FlushedError,
    FlushedProblem,
    new_token,
)
from bridge.journals.shared.trigger.renumbering import RenumberedSource, renumbered
from bridge.journals.shared.verify.digests import payload_digest
from bridge.logs import get_logger
from bridge.ops.audit.event_numbers import EventNumbers
from bridge.ops.audit.journal_rows import id_column, rows_from
from bridge.ops.audit.losses import known_losses
from bridge.ops.audit.sources import open_source
from bridge.ops.audit.topics import read_records
from bridge.ops.context import JournalContext
from bridge.ops.reanchor.compaction import SupersededEvents
from bridge.ops.reanchor.filter import MissingRecordFilter, MissingRecords
from bridge.ops.reanchor.reinstallation import TriggerHistory, trigger_history
from bridge.ops.reanchor.report import Difference, DiffReport, IfUnknown
from bridge.ops.reanchor.start_point import StartPoint
from bridge.ops.reanchor.topic_index import LostRecord, TopicIndex
from bridge.ops.reanchor.topic_state import TopicState, needs_cut_over, read_topic_state
from bridge.ops.reanchor.unknown_age import RowsOfUnknownAge

__all__ = ["TopicDiff", "compare_with_topics"]

_log = get_logger("bridge.relay")


def compare_with_topics(
    context: JournalContext,
    start: StartPoint,
    *,
    by_number: bool,
    report: TextIO | None,
    cursors: Sequence[Cursor] = (),
    if_unknown: IfUnknown | None = None,
) -> "TopicDiff":
    """Index all records of the topics, and compare the journal with them. Close the result.

    Args:
        start: the position from which events belong in the topics.
        by_number: match events by sequence number alone, ignoring their content.
        report: receives each difference as a line of JSON.
        cursors: the current cursors; none if they are lost.
        if_unknown: the decision for events that have no record, but may have been published.

    Raises:
        BridgeError: the database or the brokers cannot be read.
        OperatorError: the topics need a cut-over, the database may predate `start`, or the
            journal was flushed and no dump was loaded.
    """
    journal, skips_unknown = context.journal, if_unknown != "publish"
    topics = read_topic_state(context, start, cursors)
    with ExitStack() as files:
        index = files.enter_context(_index_records(context, topics, by_number=by_number))
        trigger = trigger_history(
            context, start, topics, cursors, by_payload=by_number, keeps_uncertain=skips_unknown
        )
        numbers = unknown_age = None
        if journal.capabilities.numbers_events:
            if journal.start == "now":
                unknown_age = files.enter_context(RowsOfUnknownAge(context))
            numbers = files.enter_context(EventNumbers(context))
            numbers.add_published(topics.facts)
        if topics.cut_over is not None:
            index.add_event_ids(_connector_events(topics.cut_over, topics.facts))
        elif not cursors and (topic := index.connector_topic()):
            raise needs_cut_over(context, f"topic {topic} holds records of Debezium")
        row_filter = MissingRecordFilter(
            index,
            context.names,
            topics.ledger,
            by_number=by_number,
            id_column=id_column(context),
            renumbered=numbers,
            zone=journal.effective_layout.timezone,
        )
        found = DiffReport(report)
        diff = TopicDiff(
            topics, trigger, row_filter, found, context, index, numbers, unknown_age, skips_unknown
        )
        diff.compare(start)
        files.pop_all()
        return diff


def _index_records(context: JournalContext, topics: TopicState, *, by_number: bool) -> TopicIndex:
    _log.info("reading_topics", records=sum(end - at for at, end in topics.spans.values()))
    records = read_records(
        context.brokers.settings,
        topics.spans,
        contents=not by_number,
        parts=context.journal.effective_layout.timestamp is None or bool(context.names.compacted),
        source=context.source if topics.cut_over else None,
    )
    return TopicIndex(records)


def _connector_events(
    cut_over: CutOver, topics: Mapping[str, TopicFacts]
) -> Iterator[tuple[str, int]]:
    """Yield their topics and ids, as a restore may reuse numbers. A recreated topic lacks them."""
    same = {
        name
        for name, (topic_id, _) in cut_over.topics.items()
        if name in topics and topics[name].topic_id == topic_id
    }
    for event in cut_over.events():
        if event.topic in same and event.event_id is not None:
            yield event.topic, event.event_id


class _ComparedRow(NamedTuple):
    row: JournalRow
    is_backfill: bool
    time_ms: int | None
    missing: MissingRecords


@dataclass
class TopicDiff:
    """The comparison of a journal's rows with an index of its topics.

    Attributes:
        row_filter: passes the records that the topics lack.
        findings: the differences.
        matched: the number of records whose events the journal holds.
        losses: those that were recorded before.
    """

    topics: TopicState
    trigger: TriggerHistory
    row_filter: MissingRecordFilter
    findings: DiffReport
    _context: JournalContext
    _index: TopicIndex
    _numbers: EventNumbers | None
    _unknown_age: RowsOfUnknownAge | None
    _skips_unknown: bool
    matched: int = 0
    losses: Losses = field(default_factory=dict)

    def deletes_rows(self) -> bool:
        """Return whether the application deletes rows, as far as the topics show.

        An outbox table is assumed to. A journal that only lacks its newest events was restored.
        """
        if self._numbers is not None or self._index.has_deleted():
            return True
        return self.findings.count(Difference.LOST) > 0 and not self.matched

    def lost(self) -> Iterator[LostRecord]:
        """Return the records whose events the journal has lost, by entity and sequence number."""
        return self._index.lost()

    def close(self) -> None:
        """Delete the temporary indexes."""
        for index in (self._index, self._numbers, self._unknown_age):
            if index is not None:
                index.close()

    def compare(self, start: StartPoint) -> None:
        """Read the journal, and fill in `findings`, `matched` and `losses`."""
        with start.refusing_unproven():
            self._read_journal(start.cursor)
        self.matched = self._index.matched()
        if start.unproven and not self.matched:
            raise start.refusal("none of its events after that position is in the topics")
        if self._numbers is None:  # else a lost row looks like one that the application has deleted
            self._find_lost()
        self._require_dump_after_flush(start.cursor)
        self.losses = known_losses(self._context, self.topics.ledger)

    def _read_journal(self, start: Cursor) -> None:
        keeps_numbers = self._numbers is None and not self.trigger.is_renumbered
        with SupersededEvents(self._context, keeps_numbers=keeps_numbers) as superseded:
            if self._context.names.compacted:
                self._find_superseded(start, superseded)
            for row, is_backfill, time_ms, missing in self._compared_rows(start):
                if missing.topics and is_backfill and self._has_unknown_age(row):
                    self._add_unknown(row, missing.topics, Difference.UNKNOWN_AGE)
                elif missing.topics:
                    self._add_missing(row, missing, time_ms, superseded)

    def _find_superseded(self, start: Cursor, superseded: SupersededEvents) -> None:
        names = self._context.names
        for row, is_backfill, time_ms, missing in self._compared_rows(start):
            for topic in filter(names.is_compacted, names.of_tags(row.tags)):
                has_record = topic not in missing.topics
                superseded.add(topic, row, time_ms, is_backfill=is_backfill, has_record=has_record)
        superseded.decide(self._index, self.topics.placement, self.topics.retention)

    def _compared_rows(self, start: Cursor) -> Iterator[_ComparedRow]:
        """Yield the rows that are neither parked nor discarded."""
        names = self._context.names
        renumbering = self.trigger.renumbering
        has_time_column = self._context.journal.effective_layout.timestamp is not None
        # A later installation's copy of an existing row has the time of `bridge init`.
        copied = self._context.journal.install == "outbox"
        copied = copied and not self.trigger.is_renumbered
        for stored, is_backfill in rows_from(self._context, start):
            row = renumbered(stored, renumbering) if renumbering else stored
            # Without a time column, a copy has the time of its insert, other rows that of the read.
            is_timed = has_time_column or (copied and not is_backfill)
            if not is_timed:
                pid = persistence_id_bytes(row.persistence_id)
                payload = int.from_bytes(payload_digest(row.payload)[:8], signed=True)
                for topic in names.of_tags(row.tags):
                    self._index.match_by_payload(pid, topic, row.sequence_nr, payload)
            missing, time_ms = self.row_filter.missing(row), row.timestamp_ms if is_timed else None
            if not (self.row_filter.is_parked(row) or self.row_filter.was_discarded(row)):
                yield _ComparedRow(row, is_backfill, time_ms, missing)

    def _has_unknown_age(self, row: JournalRow) -> bool:
        if self._numbers is None or self._unknown_age is None:
            return False
        return self._numbers.identity_of(row) in self._unknown_age

    def _add_unknown(self, row: JournalRow, topics: Sequence[str], kind: Difference) -> None:
        self.findings.add_unknown(row, topics, kind)
        if self._skips_unknown:
            pid = persistence_id_bytes(row.persistence_id)
            self._index.skip((topic, pid, row.sequence_nr) for topic in topics)

    def _add_missing(
        self,
        row: JournalRow,
        missing: MissingRecords,
        time_ms: int | None,
        superseded: SupersededEvents,
    ) -> None:
        pid, number = persistence_id_bytes(row.persistence_id), row.sequence_nr
        if doubtful := [t for t in missing.topics if superseded.is_doubtful(t, pid, number)]:
            self._add_unknown(row, doubtful, Difference.UNKNOWN_ORDER)
        topics = [topic for topic in missing.topics if topic not in doubtful]
        if equal := [topic for topic in topics if self._equals_record(row, topic, time_ms)]:
            self._add_unknown(row, equal, Difference.UNKNOWN_ID)
        topics = [topic for topic in topics if topic not in equal]
        absent = (topic for topic in topics if topic not in missing.others)
        unknown = [topic for topic in absent if self._may_have_expired(topic, pid, number, time_ms)]
        if unknown:
            self._add_unknown(row, unknown, Difference.UNKNOWN)
        if certain := tuple(topic for topic in topics if topic not in unknown):
            self.findings.add_missing(row, missing._replace(topics=certain))

    def _equals_record(self, row: JournalRow, topic: str, time_ms: int | None) -> bool:
        numbers = self._numbers
        return numbers is not None and numbers.equals_record_without_id(row, topic, time_ms)

    def _may_have_expired(self, topic: str, pid: bytes, number: int, time_ms: int | None) -> bool:
        if not self.topics.retention.deleted:
            return False
        # A row whose record has expired gets a new number, which says nothing about its age.
        is_ordered = not self.trigger.is_renumbered
        earlier_in = self._index.partition_of_earlier(pid, topic, number) if is_ordered else None
        return bool(self.topics.retention.suspects(topic, pid, earlier_in, time_ms))

    def _find_lost(self) -> None:
        names, renumbering, after = self._context.names, self.trigger.renumbering, None
        with closing(open_source(self._context, None)) as stored:
            source = RenumberedSource(stored, renumbering) if renumbering else stored
            while entities := self._index.unexplained(after):
                rows = (
                    (row.persistence_id, topic, row.sequence_nr)
                    for row in source.rows_of(entities)
                    for topic in names.of_tags(row.tags)
                )
                purged = source.purged(entities, with_rows=False)
                self._index.explain(rows, purged, source.kept_from(entities))
                after = entities[-1]
        for record in self._index.lost():
            self.findings.add_lost(record)

    def _require_dump_after_flush(self, start: Cursor) -> None:
        """Refuse a flushed journal that holds none of the published events.

        `flush` deletes the projections' offsets too, so they would apply the deleted events again.
        """
        lost = self.findings.count(Difference.LOST)
        # An old dump may hold only events whose records have expired.
        if not lost or self.matched or self.findings.count(Difference.UNKNOWN):
            return
        # Only a mismatch reports the marker, and the cursors may be lost.
        unknown = replace(start.identity, witness=new_token())
        with closing(self._context.open_health()) as health:
            problem = health.identity_problem(unknown)
        if isinstance(problem, FlushedProblem):
            raise FlushedError(
                f"journal {self._context.name}: {FLUSHED}, and lacks the events of all {lost} "
                "records in its topics; projections would apply these deleted events again",
                AFTER_FLUSH,
                code="reanchor-refused",
            )
