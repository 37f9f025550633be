"""Decide which rows are left to the former producer, and which the relay publishes."""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterator, Mapping
from contextlib import closing
from dataclasses import dataclass
from typing import ClassVar, Protocol

from bridge.admin.context import JournalContext
from bridge.clock import wall_clock_ms
from bridge.core.compare.answer import Answer
from bridge.core.model.cursor import Cursor
from bridge.errors import OperatorError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.logs import get_logger
from bridge.ops.cut_over.outcome import RowOutcome, outcome_of
from bridge.ops.cut_over.report import CutOverReport
from bridge.reconcile.content import ContentRules
from bridge.reconcile.index import Index, Origin, Pairing, RowEntry
from bridge.reconcile.matchers.content import add_messages
from bridge.reconcile.retention import CLOCK_SKEW_MS
from bridge.reconcile.row_filter import UnpublishedFilter
from bridge.reconcile.topics import read_messages, tag_topics
from bridge.reconcile.verdict import IfUnknown, TopicEvidence
from bridge.records.cut_over import ConnectorEvent, CutOver, TopicEnd, encode_events
from bridge.records.parked_codec import ParkedLedger
from bridge.relay.backfill_order import doubtful_backfill_keys

__all__ = ["Choices", "CutOverPlan", "ProducerEvidence", "refusal", "spans_after"]

_log = get_logger("bridge.relay")

_LEFT_COLUMNS = "topic, pid, sequence_nr, event_id"
_LEFT = f"""
SELECT {_LEFT_COLUMNS} FROM records WHERE origin = {Origin.SKIPPED:d}
GROUP BY topic, pid, sequence_nr
"""


def refusal(journal: str, why: str, hint: str) -> OperatorError:
    """Return the error for a cut-over that could lose, duplicate or reorder events."""
    return OperatorError(f"journal {journal}: {why}", hint, code="cut-over-refused")


def spans_after(
    context: JournalContext, cut_over: CutOver, named: Collection[str] | None = None
) -> OffsetRanges:
    """Return the offsets above those of a cut-over; see `journal_topics` for `named`."""
    names = context.names
    return {
        at: (max(begin, cut_over.end(*at)), end)
        for at, (begin, end) in tag_topics(context, named)[1].items()
        if names.routes_to(at[0])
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


class ProducerEvidence(Protocol):
    """What follows from the way in which a producer fills its topics."""

    def of(self, row: RowEntry) -> TopicEvidence:
        """Return the evidence on a row that has no certain record."""

    def refine(self, row: RowEntry, outcome: RowOutcome) -> RowOutcome:
        """Return a row's final outcome."""


class CutOverPlan(ABC):
    """Compares a journal with its former producer's records. Its methods raise `BridgeError`.

    The topics are read before the journal, so a record has a row unless that was deleted before
    `bridge init`. A subclass pairs the two, and knows when its producer's topics prove too little.

    Args:
        start: a cursor at the journal's beginning.
        named: see `journal_topics`.

    Attributes:
        cut_over: the result of `compare`, to be stored.
        row_filter: passes the events to publish.
    """

    producer: ClassVar[str]
    report: CutOverReport
    cut_over: CutOver
    _rules: ContentRules
    _purged: ClassVar[tuple[str, str]]
    """The producer's word for a row, and how to install bridge again."""

    def __init__(
        self,
        context: JournalContext,
        start: Cursor,
        ledger: ParkedLedger,
        choices: Choices,
        named: Collection[str] | None = None,
    ) -> None:
        self._context = context
        self._start = start
        self._choices = choices
        self._earlier = CutOver.from_notes(ledger.notes)
        # An earlier run has passed the comparison, and retention may have deleted its records.
        self._accepts_differences = choices.accept_differences or self._earlier is not None
        self._topics, self._all_spans = tag_topics(context, named)
        routes_to = context.names.routes_to
        self._spans = {at: span for at, span in self._all_spans.items() if routes_to(at[0])}
        self._used_topics = {topic for (topic, _), (_, end) in self._spans.items() if end}
        self._pending_topics: set[str] = set()
        self._index = Index()
        self.row_filter = UnpublishedFilter(
            self._index, context.names, ledger, may_duplicate=choices.if_unknown == "publish"
        )

    def compare(self) -> None:
        """Read the records and the rows, and decide about each row.

        Raises:
            OperatorError: records and rows cannot be matched.
        """
        context, index = self._context, self._index
        self._require_all_rows()
        _log.info("reading_topics", records=sum(end - at for at, end in self._spans.values()))
        self._add_records(index, self._spans)
        doubtful: Collection[tuple[str, str]] = ()
        if self._choices.backfill:
            doubtful = doubtful_backfill_keys(context.config, context.name)
        producer = self._match_rows(doubtful)

        for events in (self._earlier.events() if self._earlier else (), self._decide(producer)):
            entries = ((*event, int(Origin.SKIPPED)) for event in events)
            index.add("records", f"{_LEFT_COLUMNS}, origin", entries)
        self._complete_report()

        ends = {}
        for name, facts in self._topics.items():
            offsets = (self._all_spans[name, p][1] for p in range(facts.partitions))
            ends[name] = TopicEnd(facts.topic_id, tuple(offsets))
        left = map(ConnectorEvent._make, index.select(_LEFT))
        self.cut_over = CutOver(ends, tuple(encode_events(left)))

    @abstractmethod
    def require_same_records(self) -> None:
        """Raise `OperatorError` if the relay's records differ, unless that is accepted."""

    def require_safe(self) -> None:
        """Raise `OperatorError` unless the topics or the operator have ruled out a loss."""
        if not self._choices.if_unknown:
            self.report.require_none(self._context.name, self.report.undecided, "cut-over-refused")

    def later_spans(self) -> OffsetRanges:
        """Return the offsets that were written after the comparison."""
        return spans_after(self._context, self.cut_over)

    @abstractmethod
    def later_record(self, *, has_cursors: bool) -> tuple[str, int, int] | None:
        """Return the topic, partition and offset of one of the producer's records there."""

    def close(self) -> None:
        """Delete the temporary index."""
        self._index.close()

    @abstractmethod
    def _match_rows(self, doubtful: Collection[tuple[str, str]]) -> ProducerEvidence:
        """Add the `row_entries` to the index, each paired with its record."""

    @abstractmethod
    def _complete_report(self) -> None:
        """Add what is particular to the producer, once every row is counted."""

    def _add_records(self, index: Index, spans: OffsetRanges) -> None:
        messages = read_messages(self._context.brokers.settings, spans)
        add_messages(index, messages, self._context.source, self._rules)

    def _truncated(self) -> Mapping[PartitionId, int | None]:
        """Return the partitions whose first records were deleted.

        Each has the time up to which ``retention.ms`` deletes; None without it.
        """
        now_ms = wall_clock_ms()
        found = {}
        for at, (begin, _) in self._spans.items():
            retention_ms = self._topics[at[0]].retention_ms
            if begin > 0:
                found[at] = now_ms - retention_ms + CLOCK_SKEW_MS if retention_ms >= 0 else None
        return found

    def _require_all_rows(self) -> None:
        row, reinstall = self._purged
        with closing(self._context.open_health()) as health:
            if why := health.purge_problem(self._start.position):
                raise refusal(
                    self._context.name,
                    f"a relay has purged the copy table, so not every {row} can be matched: {why}",
                    f"if it is this app's, keep the {self.producer} stopped and start the relay; "
                    f"else stop it, and {reinstall}",
                )

    def _decide(self, producer: ProducerEvidence) -> Iterator[ConnectorEvent]:
        """Count the rows, and yield those that are left to the producer."""
        backfill, if_unknown = self._choices.backfill, self._choices.if_unknown
        for row in self._index.rows("true ORDER BY rowid"):
            # If an earlier run has left a row to the producer, its record may be gone by now.
            was_left = self._earlier and self._index.is_known(row.event, Origin.SKIPPED)
            is_present = Pairing(row.pairing).is_present or was_left
            evidence = TopicEvidence(Answer.YES) if is_present else producer.of(row)
            outcome = producer.refine(row, outcome_of(row, evidence, backfill=backfill))
            self.report.add_row(outcome, row)

            # `publish` says that the record is another event's. The row may still be outdated.
            if outcome is RowOutcome.UNKNOWN_ID and if_unknown == "publish":
                evidence = evidence._replace(has_record=Answer.NO)
                outcome = producer.refine(row, outcome_of(row, evidence, backfill=backfill))

            if outcome.is_left(if_unknown):
                yield ConnectorEvent(*row.event, row.foreign_id)
            elif outcome is not RowOutcome.RESUMED:
                self._pending_topics.add(row.topic)
