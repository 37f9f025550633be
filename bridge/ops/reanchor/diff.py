"""Compare a restored journal with its topics."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import groupby
from typing import TextIO

from bridge.admin.context import JournalContext
from bridge.admin.losses import known_losses
from bridge.admin.start_point import StartPoint
from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import is_rewritten
from bridge.core.compare.order import is_later
from bridge.core.model.cursor import Cursor
from bridge.core.plurals import count_of
from bridge.journals.ports.verify import RowState
from bridge.journals.shared.restores.witness import (
    AFTER_FLUSH,
    FLUSHED,
    FlushedError,
    FlushedProblem,
    new_token,
)
from bridge.journals.trigger.renumbering import RenumberedSource
from bridge.logs import get_logger
from bridge.ops.reanchor.entries import RowEntries, add_rows_of_unknown_age
from bridge.ops.reanchor.reinstallation import trigger_history
from bridge.ops.reanchor.report import Difference, DiffReport
from bridge.ops.reanchor.topic_state import needs_cut_over, read_topic_state
from bridge.reconcile.compaction import CompactedKeys
from bridge.reconcile.deleted_rows import (
    explain_by_deletions,
    explain_by_rows,
    unexplained_entities,
)
from bridge.reconcile.index import (
    IN_TOPIC,
    IS_PRESENT,
    Index,
    Origin,
    Pairing,
    RecordEntry,
    RecordState,
    RowEntry,
)
from bridge.reconcile.loading import IndexLoader
from bridge.reconcile.matchers.cut_over import match_with_cut_over
from bridge.reconcile.matchers.event_id import Scope, likeliest_candidates, match_by_event_id
from bridge.reconcile.matchers.number import mark_taken, match_by_number
from bridge.reconcile.row_filter import UnpublishedFilter
from bridge.reconcile.row_order import RowOrder
from bridge.reconcile.sources import open_source
from bridge.reconcile.verdict import EventVerdict, IfUnknown, TopicEvidence, verdict_of
from bridge.records.cut_over import ConnectorEvent, CutOver
from bridge.records.topic_facts import TopicFacts

__all__ = ["TopicDiff", "lost_records"]

_log = get_logger("bridge.relay")

_IS_OTHERS = f"origin IN ({Origin.FOREIGN:d}, {Origin.CUT_OVER:d})"
_IS_CONNECTORS = f"{_IS_OTHERS} AND event_id IS NOT NULL"
# By id, as a restore may reuse numbers.
_LEAVE_TO_CONNECTOR = f"""
UPDATE rows SET pairing = {Pairing.SAME:d}, record = NULL WHERE NOT {IS_PRESENT} AND EXISTS (
  SELECT 1 FROM records
  WHERE (records.event_id, records.topic) = (foreign_id, rows.topic) AND {_IS_OTHERS})
"""
_ADD_LOGGED = f"""
INSERT INTO records (topic, pid, sequence_nr, payload, event_type, time_ms, event_id, origin)
SELECT topic, pid, sequence_nr, payload, event_type, time_ms, event_id, {Origin.LOG:d} FROM rows
WHERE NOT is_backfill
"""
_HAS_DELETED = f"""
{IN_TOPIC} AND (state = {RecordState.DELETED:d} OR (state = {RecordState.FREE:d} AND EXISTS (
  SELECT 1 FROM records AS later
  WHERE (later.pid, later.topic) = (records.pid, records.topic)
    AND later.sequence_nr > records.sequence_nr
    AND later.state IN ({RecordState.TAKEN:d}, {RecordState.PURGED:d}))))
"""
_IS_LOST = f"{IN_TOPIC} AND state IN ({RecordState.FREE:d}, {RecordState.SURPLUS:d})"
_NEEDS_VERDICT = f"pairing NOT IN ({Pairing.EQUAL:d}, {Pairing.SAME:d}) OR is_uncertain"


def lost_records(index: Index) -> Iterator[RecordEntry]:
    """Return the records whose events the journal has lost, by entity and sequence number."""
    return index.records(f"{_IS_LOST} ORDER BY +pid, sequence_nr, topic, partition, offset")


class TopicDiff:
    """The comparison of a journal's rows with all records of its topics. Close it after use.

    Args:
        start: the position from which events belong in the topics.
        by_number: match events by sequence number or event id alone, ignoring their content.
        report: receives each difference as a line of JSON.
        cursors: the current cursors; none if they are lost.
        if_unknown: the decision for events that have no record, but may have been published.

    Attributes:
        row_filter: passes the records that the topics lack.
        findings: the differences.
        matched: the number of records whose events the journal holds.
        losses: those that were recorded before.

    Raises:
        BridgeError: the database or the brokers cannot be read.
        OperatorError: the topics need a cut-over, the database may predate `start`, or the
            journal was flushed and no dump was loaded.
    """

    def __init__(
        self,
        context: JournalContext,
        start: StartPoint,
        *,
        by_number: bool,
        report: TextIO | None,
        cursors: Sequence[Cursor] = (),
        if_unknown: IfUnknown | None = None,
    ) -> None:
        self._context = context
        self._skips_unknown = if_unknown != "publish"
        self._row_order = RowOrder(context)
        self.findings = DiffReport(report)
        self.topics = read_topic_state(context, start, cursors)
        self.trigger = trigger_history(
            context,
            start,
            self.topics,
            cursors,
            by_payload=by_number,
            keeps_uncertain=self._skips_unknown,
        )
        with ExitStack() as on_failure:
            self._index = index = on_failure.enter_context(Index())
            loader = IndexLoader(context, index)
            self._by_event_id = loader.by_event_id
            self._add_records(loader, has_cursors=bool(cursors))
            self._has_connector = index.has("records", _IS_CONNECTORS)
            entries = RowEntries(
                context,
                loader,
                self.topics.ledger,
                self.trigger,
                by_number=by_number,
                has_connector=self._has_connector,
            )
            with start.refusing_unproven():
                entries.add_journal(index, start.cursor)
            self._compare(start)
            on_failure.pop_all()
        self.row_filter = UnpublishedFilter(
            index,
            context.names,
            self.topics.ledger,
            entries.entry_of,
            self._match,
            may_duplicate=if_unknown == "publish",
        )

    def deletes_rows(self) -> bool:
        """Return whether the application deletes rows, as far as the topics show.

        An outbox table is assumed to. A journal that only lacks its newest events was restored.
        """
        if self._by_event_id or self._index.has("records", _HAS_DELETED):
            return True
        return self.findings.count(Difference.LOST) > 0 and not self.matched

    def has_records(self) -> bool:
        """Return whether the topics hold any record of a relay."""
        return self._index.has("records", IN_TOPIC)

    def lost(self) -> Iterator[RecordEntry]:
        """Return the `lost_records`."""
        return lost_records(self._index)

    def close(self) -> None:
        """Delete the temporary index."""
        self._index.close()

    def _add_records(self, loader: IndexLoader, *, has_cursors: bool) -> None:
        context, index, topics = self._context, self._index, self.topics
        _log.info("reading_topics", records=sum(end - at for at, end in topics.spans.values()))
        rising_header = self._row_order.id_header if context.names.compacted else None
        loader.add_topics(
            topics.spans, topics.cut_over, with_ids=self._by_event_id, rising_header=rising_header
        )
        if self._by_event_id:
            loader.add_dead_letters()
            if context.journal.start == "now":
                add_rows_of_unknown_age(context, index)
        if topics.cut_over is not None:
            events = _left_events(topics.cut_over, topics.facts)
            entries = ((*event, int(Origin.CUT_OVER)) for event in events)
            index.add("records", "topic, pid, sequence_nr, event_id, origin", entries)
        elif not has_cursors and (record := index.first_record(_IS_CONNECTORS)):
            raise needs_cut_over(context, f"topic {record.topic} holds records of Debezium")

    def _match(self, index: Index) -> None:
        match_by_number(index, unknown_is_same=self._skips_unknown)
        if self._by_event_id and index.has("rows", f"NOT {IS_PRESENT}"):  # they have new numbers
            match_by_event_id(index, Scope.PUBLISHED)
        if self._has_connector:
            index.sort("records", "event_id, topic")
            index.execute(_LEAVE_TO_CONNECTOR)
        if self.topics.cut_over_ms and not self._by_event_id:
            match_with_cut_over(index, self.topics.cut_over_ms)

    def _compare(self, start: StartPoint) -> None:
        index = self._index
        self._match(index)
        self._leave_to_log()
        mark_taken(index)
        self.matched = index.count("records", f"{IN_TOPIC} AND state = {RecordState.TAKEN:d}")
        if start.unproven and not self.matched:
            raise start.refusal("none of its events after that position is in the topics")

        # The relay keeps a parked event parked, so it is no difference.
        is_parked = f"state = {RowState.PENDING:d}"
        index.note(Origin.CONFIRMED, (r.event for r in index.rows(f"{is_parked} AND {IS_PRESENT}")))
        index.execute(f"DELETE FROM rows WHERE {is_parked}")

        self._skip_superseded()
        for _, entries in groupby(
            index.rows(f"{_NEEDS_VERDICT} ORDER BY rowid"), lambda row: row.rank
        ):
            self._report(list(entries))
        if not self._by_event_id:  # else a lost row looks like one that the application has deleted
            self._find_lost()
        self._require_dump_after_flush(start.cursor)
        self.losses = known_losses(self._context, self.topics.ledger)

    def _leave_to_log(self) -> None:
        """Find the rows of the backfill that are also read from the log.

        `bridge init` leaves out the rows that the log has, but finds them by their payloads. So a
        row that was rewritten since its insert is in both.
        """
        index = self._index
        is_changed = f"is_backfill AND pairing <> {Pairing.EQUAL:d}"
        if not (self._by_event_id and index.has("rows", is_changed)):
            return
        index.execute(_ADD_LOGGED)
        for row, (record, pairing) in likeliest_candidates(index, Scope.LOGGED, is_changed):
            if pairing is Pairing.REWRITTEN:
                index.note(Origin.CONFIRMED, [row.event])
                index.execute("DELETE FROM rows WHERE rowid = ?", row.rowid)
            elif (
                is_rewritten(row.id_facts, record.facts(None))
                and not Pairing(row.pairing).is_present
            ):
                index.update(row, pairing=Pairing.UNKNOWN)

    def _skip_superseded(self) -> None:
        """Note the events that a compacted topic must not get, and the keys in doubt."""
        index, names = self._index, self._context.names
        if not names.compacted:
            return
        keys = CompactedKeys(
            index,
            keeps_numbers=not (self._by_event_id or self.trigger.is_renumbered),
            may_have_state=self._may_have_state,
            follows_number=self._follows_number,
            unknown_is_same=self._skips_unknown,
        )
        topics = [topic for (topic,) in index.select("SELECT DISTINCT topic FROM rows")]
        for topic in filter(names.is_compacted, topics):
            for row, is_newer, is_listed_later in keys.unrecorded(topic):
                is_doubtful = is_newer is Answer.UNKNOWN
                if is_doubtful:
                    index.update(row, is_doubtful=True)
                is_trusted = is_doubtful and is_listed_later and not self._skips_unknown
                if is_newer is not Answer.YES and not is_trusted:
                    index.note(Origin.SKIPPED, [row.event])

    def _may_have_state(self, topic: str, pid: bytes) -> bool:
        key = self.topics.placement.key(topic, pid)
        has_foreign = self._index.has_key(topic, key, Origin.FOREIGN)
        return has_foreign or bool(self.topics.retention.suspects(topic, pid, None, None))

    def _follows_number(self, row: RowEntry, sequence_nr: int) -> bool:
        """Return whether the log or the trigger puts a row after a published event."""
        if self._context.journal.capabilities.reads_log:
            return not row.predates_init
        return is_later(row.order, self._row_order.of_number(sequence_nr, None)) is Answer.YES

    def _report(self, entries: Iterable[RowEntry]) -> None:
        """Report a row under one kind of difference for each of its topics."""
        kinds = defaultdict[Difference, list[RowEntry]](list)
        for row in entries:
            if kind := self._difference(row):
                kinds[kind].append(row)
        if Difference.REPLACED in kinds:  # it is published once, to all the topics that lack it
            kinds.pop(Difference.MISSING, None)
        for kind, rows in kinds.items():
            self.findings.add_row(rows, kind)
            if kind.is_unknown and self._skips_unknown:
                self._index.note(Origin.SKIPPED, [row.event for row in rows])

    def _difference(self, row: RowEntry) -> Difference | None:
        match verdict_of(self._evidence(row)):
            case EventVerdict.PRESENT:
                return Difference.REWRITTEN
            case EventVerdict.SUPERSEDED:
                return None
            case EventVerdict.UNKNOWN_ID:
                return Difference.UNKNOWN_ID
            case EventVerdict.UNKNOWN_ORDER:
                return Difference.UNKNOWN_ORDER
            case _ if row.is_backfill and self._has_unknown_age(row):
                return Difference.UNKNOWN_AGE
            case _ if row.pairing == Pairing.OTHER:
                return Difference.REPLACED
            case verdict:
                return Difference.UNKNOWN if verdict is EventVerdict.EXPIRED else Difference.MISSING

    def _evidence(self, row: RowEntry) -> TopicEvidence:
        index, retention = self._index, self.topics.retention
        is_skipped = index.is_known(row.event, Origin.SKIPPED)
        if row.is_uncertain or (row.pairing == Pairing.UNKNOWN and not is_skipped):
            return TopicEvidence(has_record=Answer.UNKNOWN)
        if Pairing(row.pairing).is_present:
            return TopicEvidence(has_record=Answer.YES)

        # A row whose record has expired gets a new number, which says nothing about its age.
        is_ordered = bool(retention.deleted) and not self.trigger.is_renumbered
        earlier_in = index.partition_of_earlier(row.event) if is_ordered else None
        return TopicEvidence(
            is_newer=Answer.UNKNOWN if row.is_doubtful else Answer.of(not is_skipped),
            may_have_expired=bool(retention.suspects(row.topic, row.pid, earlier_in, row.time_ms)),
        )

    def _has_unknown_age(self, row: RowEntry) -> bool:
        condition = f"pid = ? AND event_id IS ? AND origin = {Origin.OLD_ROW:d}"
        return self._by_event_id and self._index.has("records", condition, row.pid, row.event_id)

    def _find_lost(self) -> None:
        """Report the records that neither a row nor a deletion explains."""
        names, renumbering = self._context.names, self.trigger.renumbering
        with closing(open_source(self._context, None)) as stored:
            source = RenumberedSource(stored, renumbering) if renumbering else stored
            for entities in unexplained_entities(self._index):
                # The journal's reader does not return the rows whose copies were purged.
                events = (
                    (topic, row.persistence_id, row.sequence_nr)
                    for row in source.rows_of(entities)
                    for topic in names.of_tags(row.tags)
                )
                explain_by_rows(self._index, events)
                explain_by_deletions(self._index, source, entities)
        for record in self.lost():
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
            records = count_of(lost, "record")
            raise FlushedError(
                f"journal {self._context.name}: {FLUSHED}, and lacks every event of the {records} "
                "in its topics; projections would apply these deleted events again",
                AFTER_FLUSH,
                code="reanchor-refused",
            )


def _left_events(cut_over: CutOver, topics: Mapping[str, TopicFacts]) -> Iterator[ConnectorEvent]:
    """Return the events that were left to the former producer. A recreated topic lacks them."""
    same = {
        name
        for name, (topic_id, _) in cut_over.topics.items()
        if name in topics and topics[name].topic_id == topic_id
    }
    return (event for event in cut_over.events() if event.topic in same)
