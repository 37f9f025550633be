"""Find the rows that a poller has not sent, and refuse if the topics do not show them."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import ExitStack, closing

from bridge.admin.context import JournalContext
from bridge.clock import wall_clock_ms
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import persistence_id_text
from bridge.envelope.cut_over import CutOver, encode_events
from bridge.envelope.parked_codec import ParkedLedger
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.consume.ranges import OffsetRanges, headers_of
from bridge.logs import get_logger
from bridge.ops.cut_over.plan import Choices, refusal, topic_ends
from bridge.ops.cut_over.poller.index import PollerIndex, TopicCounts
from bridge.ops.cut_over.poller.report import PollerReport
from bridge.ops.cut_over.poller.rows import ids_in_table, polled_rows
from bridge.ops.cut_over.poller.verdict import (
    PolledRow,
    RowVerdict,
    follows_sent_rows,
    is_written_after,
    verdict_of,
)
from bridge.ops.reanchor.filter import MissingRecordFilter
from bridge.ops.reanchor.topic_index import TopicIndex
from bridge.reconcile.content import ContentRules
from bridge.reconcile.retention import CLOCK_SKEW_MS
from bridge.reconcile.topics import TopicRecord, read_messages, record_of, tag_topics
from bridge.relay.backfill_order import doubtful_backfill_keys
from bridge.relay.take_over import TakeOver

__all__ = ["PollerPlan"]

_log = get_logger("bridge.relay")

_UNSENT = (RowVerdict.WAITING, RowVerdict.SKIPPED)

_HARDLY_ANY = 10
"""With so many unmatched rows and unmatched records for each match, the shape is wrong.

Unmatched rows alone come from retention, and unmatched records alone from deleted rows.
"""

_UNDECIDED = {
    RowVerdict.UNKNOWN: (
        "rows have no record, but retention or compaction may have deleted it",
        "add `--if-unknown skip` if the poller has sent them, or `--if-unknown publish`, which "
        "may duplicate them",
    ),
    RowVerdict.UNKNOWN_RECORD: (
        "rows may have a record: one of their key equals no row, or an equal one is older than the "
        "row",
        "run `bridge check --connect`, and check `columns.timezone`. If the configuration is "
        "right, add `--if-unknown skip` if the poller has sent them, or else `--if-unknown "
        "publish`",
    ),
    RowVerdict.UNKNOWN_ORDER: (
        "rows belong in a compacted topic, and nothing shows which row of their key is the last",
        "add `--if-unknown skip`, or `--if-unknown publish`. Either may leave an older state, so "
        "then let the application write each key's current state again",
    ),
}
"""The verdicts that need ``--if-unknown``, with the message and the hint of each."""


class PollerPlan:
    """The rows that are left to the poller, and those that the relay publishes; see `CutOverPlan`.

    Args:
        named: the result of `named_topics`.

    Attributes:
        row_topics: the topics of the rows, whether they exist or not.

    Raises:
        OperatorError: a relay has purged the outbox.
        BridgeError: the database or the brokers cannot be read.
    """

    def __init__(
        self,
        context: JournalContext,
        start: Cursor,
        ledger: ParkedLedger,
        choices: Choices,
        named: Collection[str] | None,
    ) -> None:
        self._context = context
        self._start = start
        self._comparison = ContentRules.of_poller(context.config, context.name)
        self._choices = choices
        self._earlier = CutOver.from_notes(ledger.notes)
        self._topics, spans = tag_topics(context, named)
        self._spans = {at: span for at, span in spans.items() if context.names.routes_to(at[0])}
        self._without_record = Counter[str]()
        self._skipped_topics: set[str] = set()
        self._likely_waiting = 0
        self.row_topics: set[str] = set()
        self.report = PollerReport()
        self._require_all_rows()

        _log.info("reading_topics", records=sum(end - at for at, end in self._spans.values()))
        with PollerIndex(self._comparison) as index, ExitStack() as on_failure:
            self._own = TopicIndex(self._add_records(index, self._spans))
            on_failure.callback(self.close)
            # The records of these rows may be gone by now.
            self._own.skip(event[:3] for event in (self._earlier.events() if self._earlier else ()))
            self._add_rows(index)
            index.summarize()
            self._counts = index.counts()
            index.leave(self._decide(index))
            self._own.skip(event[:3] for event in index.left_to_poller())
            parts = tuple(encode_events(index.left_to_poller()))
            self.cut_over = CutOver(topic_ends(self._topics, spans), parts)
            self._complete_report()
            on_failure.pop_all()
        self.row_filter = MissingRecordFilter(self._own, context.names, ledger, by_number=True)

    def require_same_records(self) -> None:
        """Raise `OperatorError` if the relay would use another shape, topic or partition."""
        journal = self._context.name
        if not any(end for _, end in self._spans.values()):
            raise refusal(
                journal,
                "none of the topics of its rows has ever held a record",
                "make topics.name and topics.map name the poller's topics. If the poller has sent "
                "nothing, just start the relay",
            )
        # An earlier run has passed these checks, and retention may have deleted its records.
        if not (self._choices.accept_differences or self._earlier):
            self._require_matches()
        take_over = TakeOver(self._context.config, journal, self._context.brokers)
        take_over.require_same_routes(self.row_topics)

    def require_safe(self) -> None:
        """Raise `OperatorError` if there are unknown rows, and no decision about them."""
        # `skip` is the right answer for old rows, and would drop these with them.
        if self._likely_waiting and self._choices.if_unknown != "publish":
            raise refusal(
                self._context.name,
                f"{self._likely_waiting} rows follow the poller's last record, but their "
                "partitions were emptied, so nothing shows that they still wait",
                "start the poller until it has sent a new row, stop it, and run the command again. "
                "Or add `--if-unknown publish`, which publishes every unknown row",
            )
        for verdict, (what, hint) in _UNDECIDED.items():
            if (count := self.report.counts[verdict]) and not self._choices.if_unknown:
                raise refusal(self._context.name, f"{count} {what}", hint)

    def poller_record(self, spans: OffsetRanges) -> tuple[str, int, int] | None:
        """Return a record in these ranges that equals a row, as other services' records do not."""
        with PollerIndex(self._comparison) as index:
            for _ in self._add_records(index, spans):
                pass  # the relay's own records
            if not index.has_records():
                return None
            topics = self._context.topics.facts({topic for topic, _ in spans})
            for row, content in polled_rows(self._context, self._start, topics):
                index.add_row(row, content)
            return index.first_match()

    def close(self) -> None:
        """Delete the temporary index."""
        self._own.close()

    def _require_all_rows(self) -> None:
        with closing(self._context.open_health()) as health:
            if why := health.purge_problem(self._start.position):
                raise refusal(
                    self._context.name,
                    f"a relay has purged the copy table, so not every row can be matched: {why}",
                    "if it is this app's, keep the poller stopped and start the relay; else stop "
                    "it, and run `bridge uninstall --drop-events` and `bridge init`",
                )

    def _add_records(self, index: PollerIndex, spans: OffsetRanges) -> Iterator[TopicRecord]:
        """Store other producers' records, and yield the relay's."""
        context = self._context
        source = context.source
        for at, message in read_messages(context.brokers.settings, spans):
            record = record_of(message, at, source)
            if record.sequence_nr is not None:
                yield record
                continue
            _, partition, _ = at
            content = index.comparison.reduce(
                partition, message.key(), message.value(), headers_of(message)
            )
            _, sent_ms = message.timestamp()
            index.add_record(at, sent_ms, content)

    def _add_rows(self, index: PollerIndex) -> None:
        for row, content in polled_rows(self._context, self._start, self._topics):
            is_resumed = self._own.has_record(row.persistence_id, row.topic, row.sequence_nr)
            index.add_row(row._replace(is_resumed=is_resumed), content)
            self.row_topics.add(row.topic)

    def _decide(self, index: PollerIndex) -> Iterator[PolledRow]:
        """Count the rows, and yield those that are not to be published."""
        context, choices = self._context, self._choices
        compacted = set(filter(context.names.is_compacted, self.row_topics))
        doubtful: Collection[tuple[str, str]] = ()
        if choices.backfill:
            doubtful = doubtful_backfill_keys(context.config, context.name)
        for row, evidence in index.evidence(self._truncated(), compacted):
            # In a compacted topic, even another service's record may be a key's newer state.
            ignores_strays = choices.accept_differences and row.topic not in compacted
            verdict = verdict_of(row, evidence._replace(strays=()) if ignores_strays else evidence)
            if not (evidence.has_record or row.is_resumed):
                self._count_without_record(row, verdict)
                verdict = self._overruled(verdict, row, doubtful)
            self.report.add(verdict, row)
            if verdict is RowVerdict.UNKNOWN and evidence.history is None:
                self._likely_waiting += follows_sent_rows(row, evidence)
            if self._is_left_to_poller(verdict):
                yield row

    def _is_left_to_poller(self, verdict: RowVerdict) -> bool:
        if verdict.is_unknown:
            return self._choices.if_unknown == "skip"
        return verdict not in (*_UNSENT, RowVerdict.RESUMED)

    def _overruled(
        self, verdict: RowVerdict, row: PolledRow, doubtful: Collection[tuple[str, str]]
    ) -> RowVerdict:
        """Apply to a row without a record what is known apart from the topics."""
        if self._own.is_settled(row.persistence_id, row.topic, row.sequence_nr):
            return RowVerdict.SENT
        if not row.order.predates_init:
            return verdict
        if not self._choices.backfill:
            return RowVerdict.BEFORE_START
        is_doubtful = (row.topic, persistence_id_text(row.persistence_id)) in doubtful
        return RowVerdict.UNKNOWN_ORDER if is_doubtful and verdict in _UNSENT else verdict

    def _count_without_record(self, row: PolledRow, verdict: RowVerdict) -> None:
        counts = self._counts.get(row.topic, TopicCounts())
        if not is_written_after(row, counts.last_sent_ms):
            self._without_record[row.topic] += 1
        if verdict is RowVerdict.SKIPPED:
            self._skipped_topics.add(row.topic)

    def _truncated(self) -> Mapping[PartitionId, int | None]:
        """Return the argument `truncated` of `PollerIndex.evidence`."""
        now_ms = wall_clock_ms()
        found = {}
        for at, (begin, _) in self._spans.items():
            retention_ms = self._topics[at[0]].retention_ms
            if begin > 0:
                found[at] = now_ms - retention_ms + CLOCK_SKEW_MS if retention_ms >= 0 else None
        return found

    def _complete_report(self) -> None:
        report, counts = self.report, self._counts.values()
        report.records = sum(count.records for count in counts)
        report.unmatched = sum(count.strays for count in counts)
        report.repetitions = (
            report.records - report.unmatched - sum(count.matched for count in counts)
        )
        layout = self._context.journal.effective_layout
        report.lacks_ids = layout.identity is not None and layout.identity not in layout.headers
        numbers = {row.sequence_nr for rows in report.examples.values() for row in rows}
        if report.lacks_ids and numbers:
            report.ids = ids_in_table(self._context, numbers)

    def _require_matches(self) -> None:
        """Refuse to publish everything again because the configuration gives other records."""
        has_match = any(counts.matched for counts in self._counts.values())
        for topic, counts in sorted(self._counts.items()):
            unexplained = min(counts.strays, self._without_record[topic])
            if unexplained > _HARDLY_ANY * counts.matched or not has_match:
                raise refusal(
                    self._context.name,
                    f"only {counts.matched} of the {counts.records} records of topic {topic} equal "
                    "the record that the relay would publish for a row",
                    "run `bridge check --connect`, which shows the difference. If the poller "
                    "deletes the rows that it has sent, just start the relay. If the records are "
                    "another service's, add --accept-differences",
                )
        if absent := sorted(self._skipped_topics - self._topics.keys()):
            raise refusal(
                self._context.name,
                f"the poller has passed rows of topic {absent[0]}, which does not exist",
                "name the poller's topic for them in topics.map. If it has really sent none of "
                "them, add --accept-differences",
            )
