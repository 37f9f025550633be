"""Compare a restored journal with its topics."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import replace
from typing import NamedTuple, TextIO

from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow, persistence_id_bytes
from bridge.envelope.cut_over import CutOver
from bridge.envelope.records import TopicFacts
from bridge.errors import OperatorError
from bridge.journals.registry import (
    open_outbox_state,
    renumbering_of,
    trigger_numbers_events,
)
from bridge.journals.shared.restores.witness import (
    AFTER_FLUSH,
    FLUSHED,
    FlushedError,
    FlushedProblem,
    new_token,
)
from bridge.journals.shared.trigger.renumbering import RenumberedSource, Renumbering, renumbered
from bridge.journals.shared.verify.digests import payload_digest
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.logs import get_logger
from bridge.ops.audit.event_numbers import EventNumbers
from bridge.ops.audit.journal_rows import id_column, rows_from
from bridge.ops.audit.losses import known_losses
from bridge.ops.audit.placement import Placement, grown_topics
from bridge.ops.audit.retention import Retention
from bridge.ops.audit.sources import open_source
from bridge.ops.audit.topics import are_topics_known, journal_topics, read_records
from bridge.ops.context import JournalContext
from bridge.ops.reanchor.compaction import SupersededEvents
from bridge.ops.reanchor.filter import MissingRecordFilter, MissingRecords
from bridge.ops.reanchor.reinstallation import EarlierEvents
from bridge.ops.reanchor.report import Difference, DiffReport, IfUnknown
from bridge.ops.reanchor.start_point import StartPoint
from bridge.ops.reanchor.topic_index import LostRecord, TopicIndex
from bridge.ops.reanchor.unknown_age import RowsOfUnknownAge

__all__ = ["TopicDiff", "tag_topics"]

_log = get_logger("bridge.relay")

_PUBLISHED_UNTIL = "published-until"
"""The note with the time of the relays' last commit, which re-anchoring removes from cursors."""


class _ComparedRow(NamedTuple):
    row: JournalRow
    is_backfill: bool
    time_ms: int | None
    missing: MissingRecords


def tag_topics(
    context: JournalContext, named: Collection[str] | None = None
) -> tuple[Mapping[str, TopicFacts], OffsetRanges]:
    """Return the topics that may hold a journal's events, and their partitions' offset ranges."""
    found = context.topics.facts(journal_topics(context, named))
    partitions = {name: facts.partitions for name, facts in found.items()}
    return found, context.offset_ranges(partitions)


class TopicDiff:
    """Indexes all records of the topics and compares the journal with them.

    Args:
        start: the position from which events belong in the topics.
        by_number: match events by sequence number alone, ignoring their content.
        report: receives each difference as a line of JSON.
        cursors: the current cursors; none if they are lost.
        if_unknown: the decision for events that have no record, but may have been published.

    Attributes:
        findings: the differences.
        matched: the number of records whose events the journal holds.
        row_filter: passes the records that the topics lack.
        losses: those that were recorded before.
        notes: to be committed when the cursors are reset.
        is_reinstalled: the topics' events came from an earlier installation of the trigger.
        renumbering: to be stored before the cursors are reset, if the trigger's numbers restart.
        uncertain: the number of rows that only key and payload tie to a record.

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
        self._named = _unlisted_topics(context, start, cursors)
        topics, self._spans = tag_topics(context, self._named)
        ledger = context.ledger()
        cut_over = context.cut_over(ledger.notes)
        if cut_over is not None and not cut_over.finished:
            raise self._needs_cut_over("its cut-over from Debezium is not finished")
        until_ms = _published_until(cursors, ledger.notes)
        self.notes = {_PUBLISHED_UNTIL: b"%d" % until_ms} if until_ms else {}
        counts = {name: facts.partitions for name, facts in topics.items()}
        self._placement = Placement(context, counts, grown_topics(topics, cursors))
        self._retention = Retention(
            context.brokers.settings, self._spans, self._placement, cut_over, until_ms
        )
        _log.info("reading_topics", records=sum(end - at for at, end in self._spans.values()))
        self._has_time_column = context.journal.effective_layout.timestamp is not None
        records = read_records(
            context.brokers.settings,
            self._spans,
            contents=not by_number,
            parts=not self._has_time_column or bool(context.names.compacted),
            source=context.source if cut_over else None,
        )
        self._index = TopicIndex(records)
        self.findings = DiffReport(report)
        renumbers = context.journal.capabilities.numbers_events
        self._numbers = EventNumbers(context) if renumbers else None
        self._unknown_age: RowsOfUnknownAge | None = None
        self.is_reinstalled, self.uncertain = False, 0
        self.renumbering: Renumbering | None = None
        try:
            self._is_renumbered = renumbering_of(context.config, context.name) is not None
            if _is_unread(context):
                if trigger_numbers_events(context.config, context.name) and not self._is_renumbered:
                    has_run = bool(cursors or self._named is not None)  # or its topics are unknown
                    self._renumber(start, cut_over, topics, has_run=has_run, by_payload=by_number)
                self.is_reinstalled = self._is_renumbered or self._has_other_identity(cursors)
            if renumbers and context.journal.start == "now":
                self._unknown_age = RowsOfUnknownAge(context)
            if self._numbers is not None:
                self._numbers.add_published(topics)
            if cut_over is not None:
                self._add_connector_events(cut_over, topics)
            elif not cursors and (topic := self._index.connector_topic()):
                raise self._needs_cut_over(f"topic {topic} holds records of Debezium")
            names, column = context.names, id_column(context)
            self.row_filter = MissingRecordFilter(
                self._index,
                names,
                ledger,
                by_number=by_number,
                id_column=column,
                renumbered=self._numbers,
                zone=context.journal.effective_layout.timezone,
            )
            self._read_from(start)
            if not renumbers:  # else a lost row looks like one that the application has deleted
                self._find_lost()
            self._require_dump_after_flush(start.cursor)
            self.losses = known_losses(context, ledger)
        except BaseException:
            self.close()
            raise

    def is_current(self) -> bool:
        """Return whether nothing was written to the topics since the comparison."""
        _, spans = tag_topics(self._context, self._named)
        return _ends(spans) == _ends(self._spans)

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
        """Delete the temporary index."""
        self._index.close()
        if self._numbers is not None:
            self._numbers.close()
        if self._unknown_age is not None:
            self._unknown_age.close()

    def _needs_cut_over(self, why: str) -> OperatorError:
        return OperatorError(
            f"journal {self._context.name}: {why}, and re-anchoring could publish events twice",
            "stop the connector and run `bridge cut-over`",
            code="reanchor-refused",
        )

    def _has_other_identity(self, cursors: Sequence[Cursor]) -> bool:
        with closing(self._context.open_health()) as health:
            return any(health.identity_problem(cursor.identity) for cursor in cursors)

    def _renumber(
        self,
        start: StartPoint,
        cut_over: CutOver | None,
        topics: Collection[str],
        *,
        has_run: bool,
        by_payload: bool,
    ) -> None:
        """Give the rows the numbers that an earlier installation has published, if there is one."""
        with EarlierEvents(self._context, by_payload=by_payload) as earlier:
            if not earlier.add_published(topics, cut_over) and not has_run:
                return
            rows = (row for row, _ in rows_from(self._context, start.cursor))
            with _refusing_unproven(start):
                self.renumbering = earlier.renumbering(rows, keeps_uncertain=self._skips_unknown)
            self._is_renumbered, self.uncertain = True, earlier.uncertain

    def _add_connector_events(self, cut_over: CutOver, topics: Mapping[str, TopicFacts]) -> None:
        """Match them by id, as a restore may reuse their numbers. A recreated topic lacks them."""
        same = {
            name
            for name, (topic_id, _) in cut_over.topics.items()
            if name in topics and topics[name].topic_id == topic_id
        }
        self._index.add_event_ids(
            (event.topic, event.event_id)
            for event in cut_over.events()
            if event.topic in same and event.event_id is not None
        )

    def _read_from(self, start: StartPoint) -> None:
        with _refusing_unproven(start):
            self._read_journal(start.cursor)
        self.matched = self._index.matched()
        if start.unproven and not self.matched:
            raise start.refusal("none of its events after that position is in the topics")

    def _read_journal(self, start: Cursor) -> None:
        keeps_numbers = self._numbers is None and not self._is_renumbered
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
        superseded.decide(self._index, self._placement, self._retention)

    def _compared_rows(self, start: Cursor) -> Iterator[_ComparedRow]:
        """Yield the rows that are neither parked nor discarded."""
        names = self._context.names
        # A later installation's copy of an existing row has the time of `bridge init`.
        copied = self._context.journal.install == "outbox"
        copied = copied and not self._is_renumbered
        for stored, is_backfill in rows_from(self._context, start):
            row = renumbered(stored, self.renumbering) if self.renumbering else stored
            # Without a time column, a copy has the time of its insert, other rows that of the read.
            is_timed = self._has_time_column or (copied and not is_backfill)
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
        absent = (topic for topic in topics if topic not in missing.others)
        unknown = [topic for topic in absent if self._may_have_expired(topic, pid, number, time_ms)]
        if unknown:
            self._add_unknown(row, unknown, Difference.UNKNOWN)
        if certain := tuple(topic for topic in topics if topic not in unknown):
            self.findings.add_missing(row, missing._replace(topics=certain))

    def _may_have_expired(self, topic: str, pid: bytes, number: int, time_ms: int | None) -> bool:
        if not self._retention.deleted:
            return False
        # A row whose record has expired gets a new number, which says nothing about its age.
        is_ordered = not self._is_renumbered
        earlier_in = self._index.partition_of_earlier(pid, topic, number) if is_ordered else None
        return bool(self._retention.suspects(topic, pid, earlier_in, time_ms))

    def _find_lost(self) -> None:
        names, after = self._context.names, None
        with closing(open_source(self._context, None)) as stored:
            source = RenumberedSource(stored, self.renumbering) if self.renumbering else stored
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


def _unlisted_topics(
    context: JournalContext, start: StartPoint, cursors: Sequence[Cursor]
) -> set[str] | None:
    """Return the topics to read besides those of the cursors; None if the names tell them all."""
    names = context.names
    if not names.is_known_by_use_alone:
        return None
    if are_topics_known(context.config, cursors):
        return set()
    with _refusing_unproven(start):
        rows = rows_from(context, start.cursor)
        return {topic for row, _ in rows for topic in names.of_tags(row.tags)}


def _is_unread(context: JournalContext) -> bool:
    """Return whether the journal has a trigger's outbox that this app has never read."""
    if (state := open_outbox_state(context.config, context.name)) is None:
        return False
    with closing(state):
        return not state.is_registered()


@contextmanager
def _refusing_unproven(start: StartPoint) -> Iterator[None]:
    try:
        yield
    except OperatorError as e:
        if start.unproven:  # its ids may not even reach the start position
            raise start.refusal(e.what) from e
        raise


def _published_until(cursors: Sequence[Cursor], notes: Mapping[str, bytes]) -> int | None:
    """Return the time of the relays' last commit, also after an interrupted re-anchoring."""
    if any(cursor.resharding for cursor in cursors):
        noted = notes.get(_PUBLISHED_UNTIL, b"")
        return int(noted) if noted.isdigit() else None
    return max((cursor.committed_at_ms for cursor in cursors), default=None)


def _ends(spans: OffsetRanges) -> dict[tuple[str, int], int]:
    return {at: end for at, (_, end) in spans.items()}
