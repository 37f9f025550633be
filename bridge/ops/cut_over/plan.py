"""Compare the journal with the connector's records, and refuse if events could be lost."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, closing
from dataclasses import dataclass
from functools import partial

from bridge.admin.context import JournalContext
from bridge.clock import wall_clock_ms
from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import RecordFacts, is_same_event
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import (
    JournalRow,
    UnreadableRow,
    persistence_id_bytes,
    persistence_id_text,
)
from bridge.envelope.cut_over import ConnectorEvent, CutOver, TopicEnd, encode_events
from bridge.envelope.parked_codec import ParkedLedger
from bridge.envelope.records import TopicFacts
from bridge.errors import OperatorError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.logs import get_logger
from bridge.ops.cut_over.delivery import Delivery, PartitionState, delivery_of
from bridge.ops.cut_over.index import ConnectorIndex, JournalEvent, Match, PartitionEvidence
from bridge.ops.cut_over.proof import Proof
from bridge.ops.cut_over.report import CutOverReport, EventKind
from bridge.ops.reanchor.filter import MissingRecordFilter
from bridge.ops.reanchor.topic_index import TopicIndex
from bridge.reconcile.content import ContentRules, Part, digest
from bridge.reconcile.event_facts import event_id_facts
from bridge.reconcile.journal_rows import event_id_of, id_column, rows_from
from bridge.reconcile.retention import CLOCK_SKEW_MS
from bridge.reconcile.tombstones import Tombstones
from bridge.reconcile.topics import read_messages, tag_topics
from bridge.reconcile.verdict import IfUnknown
from bridge.relay.backfill_order import doubtful_backfill_keys

__all__ = ["Choices", "CutOverPlan", "refusal", "topic_ends"]

_REINSTALL = "run `bridge uninstall --drop-events` and `bridge init` while the connector runs"
_IMPORT = "`bridge import debezium` prints the connector's settings"

_log = get_logger("bridge.relay")

_SHOWN = 3
_NO_TOPIC = PartitionState(PartitionEvidence(), False, False, True, None)

_UNDECIDED = {
    EventKind.UNKNOWN: (
        "events from after `bridge init` have no record, but retention may have deleted it",
        "add `--if-unknown skip` if the connector has published them, or `--if-unknown publish`, "
        "which may duplicate them",
    ),
    EventKind.UNKNOWN_ID: (
        "events have the id of a record with another value, and neither a UUID nor a time shows "
        "that they are the same",
        "add `--if-unknown skip` if the connector has published them, or `--if-unknown publish` if "
        "they are new, as after the ids have restarted",
    ),
    EventKind.UNKNOWN_ORDER: (
        "events from before `bridge init` belong in a new compacted topic, and nothing shows which "
        "event of their key is the last",
        "add `--if-unknown skip`, or `--if-unknown publish`, which trusts the table's order. Then "
        "let the application write each key's current state again",
    ),
}
"""The kinds that need ``--if-unknown``, with the message and the hint of each."""


def refusal(journal: str, why: str, hint: str) -> OperatorError:
    """Return the error for a cut-over that could lose, duplicate or reorder events."""
    return OperatorError(f"journal {journal}: {why}", hint, code="cut-over-refused")


def topic_ends(topics: Mapping[str, TopicFacts], spans: OffsetRanges) -> dict[str, TopicEnd]:
    """Return the offsets at which the former producer's records end."""
    return {
        name: TopicEnd(facts.topic_id, tuple(spans[name, p][1] for p in range(facts.partitions)))
        for name, facts in topics.items()
    }


@dataclass(frozen=True, slots=True)
class Choices:
    """The operator's statements and decisions.

    Attributes:
        past_init: the connector's committed offset is after `bridge init`.
        if_unknown: the decision for the events that may or may not be due.
        backfill: events from before `bridge init` belong in the topics.
        accept_differences: values and headers may differ, and topics may have no comparison.
    """

    past_init: bool
    if_unknown: IfUnknown | None
    backfill: bool
    accept_differences: bool


class CutOverPlan:
    """The events that are left to the connector, and those that the relay publishes.

    The topics are read before the journal, so a record has a row unless that was deleted before
    `bridge init`.

    Args:
        start: a cursor at the journal's beginning.

    Attributes:
        report: the counts of events.
        cut_over: the result, to be stored.
        row_filter: passes the events to publish.

    Raises:
        OperatorError: records and events cannot be matched.
        BridgeError: the database or the brokers cannot be read.
    """

    def __init__(
        self,
        context: JournalContext,
        start: Cursor,
        ledger: ParkedLedger,
        choices: Choices,
    ) -> None:
        self._context = context
        self._choices = choices
        self._names = names = context.names
        self._topics, self._spans = tag_topics(context)
        self._behind: set[PartitionId] = set()
        self._copies_without_id: dict[PartitionId, tuple[int, JournalEvent]] = {}
        self._pending_topics: set[str] = set()
        earlier = CutOver.from_notes(ledger.notes)
        # An earlier run has passed the comparison, and retention may have deleted its records.
        self._accepts_differences = choices.accept_differences or earlier is not None
        self.report = CutOverReport()
        routed = {at: span for at, span in self._spans.items() if names.routes_to(at[0])}
        _log.info("reading_topics", records=sum(end - at for at, end in routed.values()))
        comparison = ContentRules.of_connector(context.config, context.name)
        with ConnectorIndex(comparison) as index, ExitStack() as on_failure:
            messages = read_messages(context.brokers.settings, routed)
            self._own = TopicIndex(index.add_records(messages, context.source))
            on_failure.callback(self.close)
            with closing(Proof(context, self._topics, index)) as proof:
                self._add_events(index, proof, start)
                index.match()
                evidence = index.evidence()
                self._require_matchable(index, evidence, any(end for _, end in routed.values()))
                self.report.comparison = proof.report(start)
            if earlier:  # their records may be gone by now
                index.leave(earlier.events())
            for topic in filter(names.is_compacted, self._topics):
                index.leave_superseded(topic, partial(self._may_have_state, topic))
            self._count_published(index)
            index.leave(list(self._decide(index, self._states(evidence, routed.keys()))))
            used = {topic for (topic, _), (_, end) in routed.items() if end}
            self.report.comparison.require(used & self._pending_topics)
            self._own.skip(event[:3] for event in index.left_to_connector())
            parts = tuple(encode_events(index.left_to_connector()))
            self.cut_over = CutOver(topic_ends(self._topics, self._spans), parts)
            on_failure.pop_all()
        self.row_filter = MissingRecordFilter(self._own, names, ledger, by_number=True)

    def require_same_records(self) -> None:
        """Raise `OperatorError` if the relay's records differ, unless that is accepted."""
        found = self.report.comparison
        of = f"of the {found.compared} events that were compared"
        if found.moved:
            raise refusal(
                self._context.name,
                f"the relay would give {found.moved} {of} another key or partition than the "
                "connector did: aggregates would lose their order",
                "use the connector's key converter and partitions: "
                f"{str(found.remedy) or _IMPORT}. Event ids must be unique within a topic",
            )
        if found.different and not self._accepts_differences:
            raise refusal(
                self._context.name,
                f"the relay would publish {found.different} {of} with another value or other "
                "headers than the connector did, or park them",
                f"{str(found.remedy) or _IMPORT}. If consumers tolerate the differences, add "
                "--accept-differences",
            )

    def require_safe(self) -> None:
        """Raise `OperatorError` unless the topics or the operator have ruled out a loss."""
        if behind := sorted(self._behind):
            shown = ", ".join(f"{topic}[{partition}]" for topic, partition in behind[:_SHOWN])
            more = f" and {len(behind) - _SHOWN} more" if len(behind) > _SHOWN else ""
            raise refusal(
                self._context.name,
                f"the connector has published no event from after `bridge init` to {shown}{more}, "
                "so it may have stopped before events that only it can publish",
                "start the connector again until it has caught up. If those partitions are idle, "
                "check that its committed offset is after `bridge init`, and add --past-init. "
                "If a topic is only another service's, add its tag to topics.exclude",
            )
        for kind, (what, hint) in _UNDECIDED.items():
            if (count := self.report.counts[kind]) and not self._choices.if_unknown:
                raise refusal(self._context.name, f"{count} {what}", hint)
        found = self.report.comparison
        if (found.not_compared or not found.compared) and not self._accepts_differences:
            where = ", ".join(found.not_compared[:_SHOWN]) or "any topic"
            raise refusal(
                self._context.name,
                f"no event of the journal has a record of the connector in {where}, so nothing "
                "shows that the relay's keys, values and headers would be the same",
                "let the connector publish a new event there, with the header id. If you have "
                "checked the records yourself, add --accept-differences",
            )

    def close(self) -> None:
        """Delete the temporary index."""
        self._own.close()

    def _add_events(self, index: ConnectorIndex, proof: Proof, start: Cursor) -> None:
        placement, column = proof.placement, id_column(self._context)
        copied, tombstones = self._copied_by_init(start), Tombstones(self._context)
        for row_index, (row, is_backfill) in enumerate(rows_from(self._context, start)):
            topics = self._names.of_tags(row.tags)
            pid, number = persistence_id_bytes(row.persistence_id), row.sequence_nr
            event_id = event_id_of(row, column)
            if topics and event_id is None and not isinstance(row, UnreadableRow):
                raise refusal(
                    self._context.name,
                    f"event {row.persistence_id!r}/{number} has no value for the header id",
                    "list the column of the connector's table.field.event.id in `columns.headers` "
                    f"and `columns.event_id`, then {_REINSTALL}",
                )
            before_init = is_backfill if copied is None else number <= copied
            for topic in topics:
                key = digest(placement.key(topic, pid))
                rest = (key, before_init, row.timestamp_ms, row in tombstones)
                partition = placement.partition(topic, pid)
                event = JournalEvent(row_index, topic, pid, number, event_id, partition, *rest)
                match = proof.match(row, topic, event_id)
                if match is not None and self._is_same(row, event, match) is not Answer.YES:
                    self.report.add(EventKind.UNKNOWN_ID, event)
                    is_new = self._choices.if_unknown == "publish"
                    index.add_event(event._replace(event_id=None) if is_new else event, None)
                    continue
                index.add_event(event, match)
                if match is None and (copy := proof.copy_without_id(row, event)):
                    at, offset = (topic, copy[0]), copy[1]
                    if offset > self._copies_without_id.get(at, (-1,))[0]:
                        self._copies_without_id[at] = offset, event

    def _is_same(self, row: JournalRow, event: JournalEvent, record: Match) -> Answer:
        """Return whether the connector's record with an event's id is that event."""
        if event.before_init and not self._choices.backfill:  # it is not published either way
            return Answer.YES
        # Since `bridge init`, an event at least has the time of its insert or its commit.
        has_time = self._context.journal.effective_layout.timestamp or not event.before_init
        event_id = dict(row.metadata).get(id_column(self._context))
        ours = event_id_facts(event_id)._replace(time_ms=row.timestamp_ms if has_time else None)
        # The values were compared already. Without a time, an accepted difference shows nothing.
        is_other_value = Part.VALUE in record.parts and (has_time or not self._accepts_differences)
        theirs = RecordFacts(ours.id, payload=int(is_other_value), sent_ms=record.sent_ms)
        return is_same_event(ours._replace(payload=0), theirs)

    def _copied_by_init(self, start: Cursor) -> int | None:
        """Return the last number from before `bridge init`, if a trigger numbers the events."""
        journal = self._context.journal
        with closing(self._context.open_health()) as health:
            if why := health.purge_problem(start.position):
                raise refusal(
                    self._context.name,
                    f"a relay has purged the copy table, so not every event can be matched: {why}",
                    "if it is this app's, keep the connector stopped and start the relay; else "
                    f"stop it, and {_REINSTALL}",
                )
            if journal.effective_layout.sequence_nr or journal.is_outbox_from_log:
                return None
            if (copied := health.copied_by_init()) is None:
                raise refusal(
                    self._context.name,
                    "an older version of bridge has installed it, and did not record the last "
                    "event from before `bridge init`",
                    _REINSTALL,
                )
            return copied

    def _require_matchable(
        self,
        index: ConnectorIndex,
        evidence: Mapping[PartitionId, PartitionEvidence],
        has_records: bool,
    ) -> None:
        if not has_records:
            template = self._context.config.topics_of(self._context.name).name
            raise refusal(
                self._context.name,
                f"no topic of topics.name={template} has ever held a record",
                "make topics.name match the connector's route.topic.replacement. If the "
                "connector has published nothing, just start the relay",
            )
        for (topic, partition), (offset, event) in self._copies_without_id.items():
            if offset > evidence[topic, partition].last_offset:
                raise refusal(
                    self._context.name,
                    f"the record at offset {offset} of partition {partition} has the key and "
                    f"value of {event}, but it has no header id, so events could be duplicated",
                    "if it is another service's, let the connector publish a later event there; "
                    f"else make the connector write that header, then {_REINSTALL}",
                )
        if found := index.other_topic():
            raise refusal(
                self._context.name,
                f"the relay would publish {found[0]}, but the connector has chosen {found[1]}",
                "make topics.name, topics.map and columns.tags_column match the connector's "
                "route.* options",
            )
        if repeated := index.repeated_id():
            raise refusal(
                self._context.name,
                f"{repeated} has the id of an earlier event, so its record cannot be identified",
                f"make the application use unique ids, then {_REINSTALL}",
            )

    def _may_have_state(self, topic: str, pid: bytes) -> bool:
        """Return whether an earlier run has published the entity, or its record may be expired."""
        begins = (self._spans[topic, p][0] for p in range(self._topics[topic].partitions))
        return any(begins) or self._own.last_record(pid, topic) is not None

    def _count_published(self, index: ConnectorIndex) -> None:
        self.report.repetitions = index.repetitions()
        for topic, pid, number, _ in index.left_to_connector():
            twice = self._own.has_record(pid, topic, number)
            self.report.counts[EventKind.DUPLICATED if twice else EventKind.PUBLISHED] += 1

    def _decide(
        self, index: ConnectorIndex, states: Mapping[PartitionId, PartitionState]
    ) -> Iterator[ConnectorEvent]:
        """Count the events without a record, and yield those that are not to be published."""
        context = self._context
        has_backfill = self._choices.backfill
        doubtful = doubtful_backfill_keys(context.config, context.name) if has_backfill else set()
        for event in index.unmatched():
            topic, pid, number = event.topic, event.persistence_id, event.sequence_nr
            event_id, partition = event.event_id, event.partition
            at = (topic, partition or 0)
            if self._own.has_record(pid, topic, number):
                self.report.counts[EventKind.RESUMED] += 1
                continue
            match delivery_of(event, states.get(at, _NO_TOPIC), backfill=self._choices.backfill):
                case Delivery.PENDING if event.before_init and _stream(event) in doubtful:
                    yield from self._undecided(EventKind.UNKNOWN_ORDER, event)
                case Delivery.PENDING:
                    self.report.add(EventKind.PENDING, event)
                    self._pending_topics.add(topic)
                case Delivery.PASSED:
                    self.report.add(EventKind.SKIPPED, event)
                    yield ConnectorEvent(topic, pid, number, event_id)
                case Delivery.BEHIND_INIT:
                    self.report.add(EventKind.SKIPPED, event)
                    self._behind.add(at)
                case Delivery.UNKNOWN:
                    yield from self._undecided(EventKind.UNKNOWN, event)

    def _undecided(self, kind: EventKind, event: JournalEvent) -> Iterator[ConnectorEvent]:
        """Count an event that the operator decides about, and yield it if it is skipped."""
        self.report.add(kind, event)
        if self._choices.if_unknown == "skip":
            yield ConnectorEvent(
                event.topic, event.persistence_id, event.sequence_nr, event.event_id
            )
        else:
            self._pending_topics.add(event.topic)

    def _states(
        self, found: Mapping[PartitionId, PartitionEvidence], partitions: Collection[PartitionId]
    ) -> dict[PartitionId, PartitionState]:
        self.report.records = sum(evidence.records for evidence in found.values())
        # If the application keeps its rows, the relay can publish whatever the connector has not.
        keeps_rows = self.report.records > 0 and not any(
            counts.without_row for counts in found.values()
        )
        states, now_ms = {}, wall_clock_ms()
        truncated = {at for at in partitions if self._spans[at][0] > 0}
        truncated_topics = {topic for topic, _ in truncated}
        truncated_topics.update(filter(self._names.is_compacted, self._topics))
        for at in partitions:
            evidence = found.get(at, PartitionEvidence())
            past_init = self._choices.past_init or evidence.last_new is not None
            if not (past_init or keeps_rows):
                self._behind.add(at)
            retention_ms = self._topics[at[0]].retention_ms
            retained_from_ms = now_ms - retention_ms + CLOCK_SKEW_MS if retention_ms >= 0 else None
            states[at] = PartitionState(
                evidence, at in truncated, at[0] in truncated_topics, past_init, retained_from_ms
            )
        return states


def _stream(event: JournalEvent) -> tuple[str, str]:
    return event.topic, persistence_id_text(event.persistence_id)
