"""Compare a restored journal with its topics."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, field, replace
from typing import NamedTuple, TextIO

from bridge.admin.context import JournalContext
from bridge.admin.losses import known_losses
from bridge.admin.start_point import StartPoint
from bridge.core.compare.answer import Answer
from bridge.core.compare.order import OrderFacts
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
from bridge.logs import get_logger
from bridge.ops.reanchor.compaction import SupersededEvents
from bridge.ops.reanchor.filter import MissingRecordFilter, MissingRecords
from bridge.ops.reanchor.reinstallation import TriggerHistory, trigger_history
from bridge.ops.reanchor.report import Difference, DiffReport
from bridge.ops.reanchor.topic_index import LostRecord, TopicIndex
from bridge.ops.reanchor.topic_state import TopicState, needs_cut_over, read_topic_state
from bridge.ops.reanchor.unknown_age import RowsOfUnknownAge
from bridge.reconcile.event_numbers import EventNumbers
from bridge.reconcile.journal_rows import id_column, rows_from
from bridge.reconcile.row_order import RowOrder
from bridge.reconcile.sources import open_source
from bridge.reconcile.topics import read_records
from bridge.reconcile.verdict import IfUnknown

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
        by_number: match events by sequence number or event id alone, ignoring their content.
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
        index = files.enter_context(_index_records(context, topics, skips_unknown))
        trigger = trigger_history(
            context, start, topics, cursors, by_payload=by_number, keeps_uncertain=skips_unknown
        )
        numbers = unknown_age = None
        if journal.is_outbox_from_log:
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
            matched_up_to=trigger.matched_up_to,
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


def _index_records(context: JournalContext, topics: TopicState, skips_unknown: bool) -> TopicIndex:
    _log.info("reading_topics", records=sum(end - at for at, end in topics.spans.values()))
    source = context.source if topics.cut_over else None
    settings, id_header = context.brokers.settings, RowOrder(context).id_header
    records = read_records(
        settings, topics.spans, parts=True, rising_header=id_header, source=source
    )
    return TopicIndex(records, unknown_is_same=skips_unknown)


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


def _events(row: JournalRow, topics: Iterable[str]) -> Iterator[tuple[str, bytes, int]]:
    pid = persistence_id_bytes(row.persistence_id)
    return ((topic, pid, row.sequence_nr) for topic in topics)


class _ComparedRow(NamedTuple):
    """A row, and the records that it lacks.

    Attributes:
        time_ms: None if the row only has the time at which it was read.
        is_uncertain: it may or may not be an event of the trigger's earlier installation.
    """

    row: JournalRow
    is_backfill: bool
    time_ms: int | None
    order: OrderFacts
    missing: MissingRecords
    is_uncertain: bool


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

    def has_records(self) -> bool:
        """Return whether the topics hold any record of a relay."""
        return self._index.has_records()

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
        if self._numbers is not None:
            rows = rows_from(self._context, start)
            self._numbers.add_rows(row for row, is_backfill in rows if not is_backfill)
        keeps_numbers = self._numbers is None and not self.trigger.is_renumbered
        with SupersededEvents(
            self._context, keeps_numbers=keeps_numbers, trusts_table=not self._skips_unknown
        ) as superseded:
            if self._context.names.compacted:
                self._find_superseded(start, superseded)
            for compared in self._compared_rows(start):
                self._report(compared, superseded)

    def _find_superseded(self, start: Cursor, superseded: SupersededEvents) -> None:
        names = self._context.names
        for row, _, time_ms, order, missing, _ in self._compared_rows(start):
            for topic in filter(names.is_compacted, names.of_tags(row.tags)):
                counts_as_published = topic in missing.unknown and self._skips_unknown
                has_record = topic not in missing.topics or counts_as_published
                record_nr = self.row_filter.published_number(row, topic, time_ms)
                superseded.add(
                    topic, row, time_ms, order, has_record=has_record, record_nr=record_nr
                )
        superseded.decide(self._index, self.topics.placement, self.topics.retention)

    def _compared_rows(self, start: Cursor) -> Iterator[_ComparedRow]:
        """Yield the rows that are neither parked nor discarded."""
        renumbering, row_order = self.trigger.renumbering, RowOrder(self._context)
        for stored, is_backfill in rows_from(self._context, start):
            row = renumbered(stored, renumbering) if renumbering else stored
            time_ms = row.timestamp_ms if self._is_timed(is_backfill=is_backfill) else None
            is_logged = self._is_logged_too(row, time_ms) if is_backfill else Answer.NO
            if is_logged is Answer.YES:
                self._index.confirm(_events(row, self._context.names.of_tags(row.tags)))
                continue
            missing = self._missing(row, time_ms)
            if is_logged is Answer.UNKNOWN:
                missing = missing._replace(unknown=missing.topics)
            if not (self.row_filter.is_parked(row) or self.row_filter.was_discarded(row)):
                order = row_order.of_row(stored, is_backfill=is_backfill)
                is_uncertain = stored.sequence_nr in self.trigger.uncertain
                yield _ComparedRow(row, is_backfill, time_ms, order, missing, is_uncertain)

    def _is_timed(self, *, is_backfill: bool) -> bool:
        """Return whether a row has the time that its record has, and not that of the read."""
        journal = self._context.journal
        if journal.effective_layout.timestamp is not None:
            return True
        # An event of the log has the time of its commit. A copy has that of its insert, unless a
        # later installation has made it.
        has_copy = journal.install == "outbox" and not self.trigger.is_renumbered
        return (has_copy or self._numbers is not None) and not is_backfill

    def _is_logged_too(self, row: JournalRow, time_ms: int | None) -> Answer:
        """Return whether a row of the backfill is also read from the log.

        `bridge init` leaves out the rows that the log has, but finds them by their payloads. So a
        row that was rewritten since its insert is in both.
        """
        if self._numbers is None:
            return Answer.NO
        pid, facts = persistence_id_bytes(row.persistence_id), self._numbers.facts_of(row, time_ms)
        logged = self._numbers.match_logged(pid, facts)
        return logged.answer if logged.is_rewritten else Answer.NO

    def _missing(self, row: JournalRow, time_ms: int | None) -> MissingRecords:
        """Look a row up, and make sure that the filter finds the same records when it publishes."""
        missing = self.row_filter.missing(row, is_timed=time_ms is not None)
        if time_ms is None or missing.rewritten:
            topics = self._context.names.of_tags(row.tags)
            self._index.confirm(_events(row, (t for t in topics if t not in missing.topics)))
        return missing

    def _report(self, compared: _ComparedRow, superseded: SupersededEvents) -> None:
        """Report a row under one kind of difference for each of its topics."""
        row, missing = compared.row, compared.missing
        pid, number = persistence_id_bytes(row.persistence_id), row.sequence_nr
        all_topics = self._context.names.of_tags(row.tags)
        kinds: defaultdict[Difference, list[str]] = defaultdict(list)
        for topic in all_topics:
            if compared.is_uncertain or topic in missing.unknown:
                kinds[Difference.UNKNOWN_ID].append(topic)
            elif superseded.is_doubtful(topic, pid, number):
                kinds[Difference.UNKNOWN_ORDER].append(topic)
            elif topic in missing.rewritten:
                kinds[Difference.REWRITTEN].append(topic)
            elif topic in missing.topics:
                kinds[self._kind_of_missing(compared, topic)].append(topic)
        if Difference.REPLACED in kinds:  # it is published once, to all the topics that lack it
            kinds.pop(Difference.MISSING, None)
        for kind, topics in kinds.items():
            self.findings.add_row(row, topics, kind)
            if kind.is_unknown and self._skips_unknown:
                self._index.skip(_events(row, topics))

    def _kind_of_missing(self, compared: _ComparedRow, topic: str) -> Difference:
        row = compared.row
        if compared.is_backfill and self._has_unknown_age(row):
            return Difference.UNKNOWN_AGE
        if topic in compared.missing.others:
            return Difference.REPLACED
        pid = persistence_id_bytes(row.persistence_id)
        if self._may_have_expired(topic, pid, row.sequence_nr, compared.time_ms):
            return Difference.UNKNOWN
        return Difference.MISSING

    def _has_unknown_age(self, row: JournalRow) -> bool:
        if self._numbers is None or self._unknown_age is None:
            return False
        event_id = self._numbers.id_facts_of(row).id
        return self._unknown_age.has(persistence_id_bytes(row.persistence_id), event_id)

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
