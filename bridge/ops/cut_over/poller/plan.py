"""Pair the rows with a poller's records, and refuse if those prove too little."""

import sys
from collections.abc import Collection, Mapping
from contextlib import ExitStack, closing
from dataclasses import replace

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow
from bridge.core.plurals import count_of
from bridge.journals.registry import open_outbox_table
from bridge.kafka.canonical_content import is_trace_header
from bridge.kafka.consume.ranges import OffsetRanges
from bridge.kafka.record_formats import schema_ids_of
from bridge.ops.cut_over.plan import Choices, CutOverPlan, refusal, spans_after
from bridge.ops.cut_over.poller.evidence import PollerEvidence
from bridge.ops.cut_over.poller.report import PollerReport
from bridge.ops.cut_over.rows import row_entries
from bridge.reconcile.content import ContentRules, RelayRecords
from bridge.reconcile.index import Index, RecordState, RowEntry
from bridge.reconcile.journal_rows import id_column
from bridge.reconcile.matchers.content import IS_FOREIGN, add_messages, match_by_content
from bridge.reconcile.placement import Placement
from bridge.reconcile.topics import read_messages
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_facts import TopicFacts
from bridge.relay.take_over import TakeOver

__all__ = ["PollerPlan", "SecondPollerPlan"]

_NO_SOURCE = b""
"""No journal has this ``ce_source``, so every record counts as another producer's."""

_HARDLY_ANY = 10
"""With so many unmatched rows and unmatched records for each match, the shape is wrong.

Unmatched rows alone come from retention, and unmatched records alone from deleted rows.
"""


class PollerPlan(CutOverPlan):
    """The plan for a poller that marks no row."""

    producer = "poller"
    report: PollerReport
    _purged = "row", "run `bridge uninstall --drop-events` and `bridge init`"

    def __init__(
        self,
        context: JournalContext,
        start: Cursor,
        ledger: ParkedLedger,
        choices: Choices,
        named: Collection[str] | None,
    ) -> None:
        super().__init__(context, start, ledger, choices, named)
        self._rules = ContentRules.of_poller(context.config, context.name)
        self.report = PollerReport()

    def require_same_records(self) -> None:
        """Raise `OperatorError` if the relay would use another shape, topic or partition."""
        journal = self._context.name
        if not self._used_topics:
            raise refusal(
                journal,
                "none of the topics of its rows has ever held a record",
                "make topics.name and topics.map name the poller's topics. If the poller has sent "
                "nothing, just start the relay",
            )
        if not self._accepts_differences:
            self._require_matches()
        take_over = TakeOver(self._context.config, journal, self._context.brokers)
        take_over.require_same_routes(self._row_topics)

    def require_safe(self) -> None:
        # `skip` is the right answer for old rows, and would drop these with them.
        waiting = self._evidence.likely_waiting
        if waiting and self._choices.if_unknown != "publish":
            rows = count_of(waiting, "row follows", "rows follow")
            raise refusal(
                self._context.name,
                f"{rows} the poller's last record, but the partitions were emptied, so nothing "
                "shows what the poller has sent",
                "start the poller until it has sent a new row, stop it, and run the command again. "
                "Or add `--if-unknown publish`, which publishes every unknown row",
            )
        super().require_safe()

    def later_spans(self) -> OffsetRanges:
        return spans_after(self._context, self.cut_over, self._row_topics)

    def later_record(self, *, has_cursors: bool) -> tuple[str, int, int] | None:
        """The poller's record equals a row, as other services' records do not."""
        spans = self.later_spans()
        with Index() as index:
            self._add_records(index, spans)
            if not index.has("records", IS_FOREIGN):
                return None
            if has_cursors:  # they have renewed the witness that the start names
                [first, *_] = self._context.cursors()
                self._start = replace(self._start, identity=first.cursor.identity)
            self._add_rows(index, self._context.topics.facts({topic for topic, _ in spans}))
            record = index.first_record(f"state = {RecordState.TAKEN:d}")
            return record and (record.topic, record.partition, record.offset)

    def _match_rows(self, doubtful: Collection[tuple[str, str]]) -> PollerEvidence:
        index = self._index
        self._add_rows(index, self._topics, doubtful)
        self._row_topics = {topic for (topic,) in index.select("SELECT DISTINCT topic FROM rows")}
        compacted = set(filter(self._context.names.is_compacted, self._row_topics))
        self._evidence = PollerEvidence(
            index, self._truncated(), compacted, ignores_strays=self._choices.accept_differences
        )
        return self._evidence

    def _add_rows(
        self,
        index: Index,
        topics: Mapping[str, TopicFacts],
        doubtful: Collection[tuple[str, str]] = (),
    ) -> None:
        context, id_name = self._context, id_column(self._context)
        placement = Placement(context, {name: facts.partitions for name, facts in topics.items()})

        def paired(row: JournalRow, entry: RowEntry) -> RowEntry:
            entry = entry._replace(id_text=dict(row.metadata).get(id_name))
            if entry.topic not in topics:
                return entry
            # The relay parks a row whose key is NULL, but the poller has sent it without a key.
            ours = relay.record(JournalRow._make(row), entry.topic)
            if isinstance(ours, str):
                return entry
            return match_by_content(index, self._rules, entry, ours)

        with ExitStack() as clients:
            if schema_ids := schema_ids_of(context.config, context.name, read_only=True):
                clients.enter_context(closing(schema_ids))
            relay = RelayRecords(context, self._rules, topics, schema_ids)
            entries = row_entries(context, self._start, index, placement, doubtful)
            index.add_rows(paired(row, entry) for row, entry in entries)

    def _complete_report(self) -> None:
        report, counts = self.report, self._evidence.counts.values()
        report.records = sum(count.records for count in counts)
        report.unmatched = sum(count.strays for count in counts)
        matched = sum(count.matched for count in counts)
        report.repetitions = report.records - report.unmatched - matched
        layout = self._context.journal.effective_layout
        lacks_ids = layout.identity is not None and layout.identity not in layout.headers
        if lacks_ids and (numbers := report.named_numbers()):
            report.ids = _ids_in_table(self._context, numbers)

    def _require_matches(self) -> None:
        """Refuse to publish everything again because the configuration gives other records."""
        evidence = self._evidence
        has_match = any(counts.matched for counts in evidence.counts.values())
        for topic, counts in sorted(evidence.counts.items()):
            unexplained = min(counts.strays, evidence.without_record[topic])
            if unexplained > _HARDLY_ANY * counts.matched or not has_match:
                records = count_of(counts.records, "record")
                raise refusal(
                    self._context.name,
                    f"only {counts.matched} of the {records} of topic {topic} equal the record "
                    "that the relay would publish for a row",
                    "run `bridge check --connect`, which shows the difference. If the poller "
                    "deletes the rows that it has sent, just start the relay. If the records are "
                    "another service's, add --accept-differences",
                )
        if absent := sorted(evidence.skipped_topics - self._topics.keys()):
            raise refusal(
                self._context.name,
                f"the poller has passed rows of topic {absent[0]}, which does not exist",
                "name the poller's topic for them in topics.map. If it has really sent none of "
                "them, add --accept-differences",
            )


class SecondPollerPlan(PollerPlan):
    """The plan after a return to the poller, for a new installation.

    That has other sequence numbers than the first. So the first cut-over's result is void, and the
    relay's earlier records are matched by their content, like the poller's.
    """

    def compare(self) -> None:
        self._earlier = None
        self._accepts_differences = self._choices.accept_differences
        self._rules = self._rules._replace(is_ignored=_differs_between_installations)
        super().compare()

    def _add_records(self, index: Index, spans: OffsetRanges) -> None:
        messages = read_messages(self._context.brokers.settings, spans)
        is_comparison = index is self._index  # else it looks for the poller's later records
        source = _NO_SOURCE if is_comparison else self._context.source
        add_messages(index, messages, source, self._rules)


def _differs_between_installations(header: str) -> bool:
    return header.startswith(("ce_", "bridge_")) or is_trace_header(header)


def _ids_in_table(
    context: JournalContext, numbers: Collection[int | None]
) -> dict[int | None, str]:
    """Look up the ids of the rows with these sequence numbers, which a trigger's copies lack."""
    # The clean-up's listing has each row's id and number. With an age of 0 it lists them all.
    journal = context.journal.model_copy(update={"delete_after_ms": 0})
    journals = {**context.config.journals, context.name: journal}
    config = context.config.model_copy(update={"journals": journals})
    with closing(open_outbox_table(config, context.name)) as table:
        rows = table.old_rows(sys.maxsize)
        return {n: row.event_id for row in rows for n in row.numbers if n in numbers}
