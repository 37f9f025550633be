"""Pair the events with a connector's records, and refuse if those prove too little."""

from collections.abc import Collection, Mapping
from contextlib import closing

from bridge.admin.context import JournalContext
from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import RecordFacts, is_same_event
from bridge.core.model.cursor import Cursor
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.plurals import count_of
from bridge.journals.registry import trigger_numbers_events
from bridge.kafka.client.offsets import PartitionId
from bridge.ops.cut_over.connector.evidence import (
    ConnectorEvidence,
    PartitionEvidence,
    partition_evidence,
)
from bridge.ops.cut_over.connector.proof import Proof
from bridge.ops.cut_over.connector.report import ConnectorReport
from bridge.ops.cut_over.plan import Choices, CutOverPlan, refusal, spans_after
from bridge.ops.cut_over.report import example_of
from bridge.ops.cut_over.rows import row_entries
from bridge.reconcile.content import ContentRules, Part
from bridge.reconcile.event_facts import event_id_facts
from bridge.reconcile.index import Pairing, RecordEntry, RowEntry
from bridge.reconcile.journal_rows import id_column
from bridge.reconcile.later_records import read_journal_records
from bridge.reconcile.matchers.content import IS_FOREIGN
from bridge.records.cut_over import CutOver
from bridge.records.parked_codec import ParkedLedger

__all__ = ["ConnectorPlan", "connector_record"]

_REINSTALL = "run `bridge uninstall --drop-events` and `bridge init` while the connector runs"
_IMPORT = "`bridge import debezium` prints the connector's settings"
_SHOWN = 3

# Only a row without a record has a payload here; see `Proof.value_without_id`.
_COPIES_WITHOUT_ID = f"""
rowid IN (SELECT max(rowid) FROM records WHERE {IS_FOREIGN} AND event_id IS NULL
          AND (topic, pid, payload) IN (SELECT topic, key, payload FROM rows WHERE payload NOT NULL)
          GROUP BY topic, partition)
"""
_OTHER_TOPIC = f"""
SELECT e.*, r.topic FROM rows AS e CROSS JOIN records AS r
WHERE NOT e.predates_init AND e.record IS NULL
  AND {IS_FOREIGN} AND r.event_id = e.foreign_id AND +r.pid = e.key
  AND NOT EXISTS (SELECT 1 FROM rows WHERE foreign_id = r.event_id AND topic = r.topic)
LIMIT 1
"""
_HAS_REPEATED_ID = """
record IS NOT NULL AND EXISTS (SELECT 1 FROM rows AS earlier WHERE earlier.rowid < rows.rowid
                               AND earlier.foreign_id = rows.foreign_id
                               AND earlier.topic = rows.topic)
"""
_DISTINCT_IDS = f"SELECT count(DISTINCT event_id) FROM records WHERE {IS_FOREIGN} GROUP BY topic"


def connector_record(
    context: JournalContext, cut_over: CutOver, start: Cursor | None = None
) -> tuple[str, int, int] | None:
    """Return where the connector has written a record since a cut-over, if it has."""
    spans = spans_after(context, cut_over)
    for record in read_journal_records(context, cut_over, spans, start=start):
        if record.sequence_nr is None and not record.is_foreign:
            return record.topic, record.partition, record.offset
    return None


class ConnectorPlan(CutOverPlan):
    """The plan for a Debezium outbox connector."""

    producer = "connector"
    report: ConnectorReport
    _purged = "event", _REINSTALL

    def __init__(
        self, context: JournalContext, start: Cursor, ledger: ParkedLedger, choices: Choices
    ) -> None:
        super().__init__(context, start, ledger, choices)
        self._rules = ContentRules.of_connector(context.config, context.name)
        self._id_column = id_column(context)
        self.report = ConnectorReport()

    def require_same_records(self) -> None:
        found = self.report.comparison
        of = f"of the {count_of(found.compared, 'event that was', 'events that were')} compared"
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
        if behind := sorted(self._evidence.behind):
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
        super().require_safe()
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

    def later_record(self, *, has_cursors: bool) -> tuple[str, int, int] | None:
        return connector_record(self._context, self.cut_over, None if has_cursors else self._start)

    def _match_rows(self, doubtful: Collection[tuple[str, str]]) -> ConnectorEvidence:
        context, index = self._context, self._index
        self._check_installation()
        with closing(Proof(context, self._topics, index)) as proof:
            entries = row_entries(context, self._start, index, proof.placement, doubtful)
            index.add_rows(self._paired(proof, row, entry) for row, entry in entries)
            partitions = dict.fromkeys(self._spans, PartitionEvidence()) | partition_evidence(index)
            self._require_matchable(partitions)
            self.report.comparison = proof.report(self._start)
        self.report.records = sum(found.records for found in partitions.values())
        compacted = set(filter(context.names.is_compacted, self._topics))
        self._evidence = ConnectorEvidence(
            index, partitions, self._truncated(), compacted, past_init=self._choices.past_init
        )
        return self._evidence

    def _complete_report(self) -> None:
        with_id = self._index.count("records", f"{IS_FOREIGN} AND event_id IS NOT NULL")
        self.report.repetitions = with_id - sum(n for (n,) in self._index.select(_DISTINCT_IDS))
        comparison = self.report.comparison
        in_question = self._used_topics & self._pending_topics
        comparison.not_compared = sorted(in_question - comparison.topics.keys())

    def _paired(self, proof: Proof, row: JournalRow, entry: RowEntry) -> RowEntry:
        if entry.foreign_id is None and not isinstance(row, UnreadableRow):
            raise refusal(
                self._context.name,
                f"event {row.persistence_id!r}/{row.sequence_nr} has no value for the header id",
                "list the column of the connector's table.field.event.id in `columns.headers` "
                f"and `columns.event_id`, then {_REINSTALL}",
            )
        if (match := proof.match(row, entry)) is None:
            return entry._replace(payload=proof.value_without_id(row, entry))
        parts, record = match
        if self._is_same(row, entry, parts, record):
            return entry._replace(pairing=Pairing.SAME, record=record.rowid, differences=int(parts))

        # The operator says that the record is an earlier event's, so it shows no progress.
        if self._choices.if_unknown == "publish":
            return entry._replace(pairing=Pairing.UNKNOWN, foreign_id=None)
        return entry._replace(pairing=Pairing.UNKNOWN, record=record.rowid)

    def _is_same(self, row: JournalRow, entry: RowEntry, parts: Part, record: RecordEntry) -> bool:
        """Return whether the connector's record with an event's id is certainly that event."""
        if entry.predates_init and not self._choices.backfill:  # it is not published either way
            return True
        event_id = dict(row.metadata).get(self._id_column)
        ours = event_id_facts(event_id)._replace(payload=0, time_ms=entry.time_ms)
        # The values were compared already. Without a time, an accepted difference shows nothing.
        values_count = entry.time_ms is not None or not self._accepts_differences
        is_other_value = Part.VALUE in parts and values_count
        theirs = RecordFacts(ours.id, payload=int(is_other_value), sent_ms=record.time_ms)
        return is_same_event(ours, theirs) is Answer.YES

    def _check_installation(self) -> None:
        has_trigger_numbers = trigger_numbers_events(self._context.config, self._context.name)
        with closing(self._context.open_health()) as health:
            self.report.active_slots = health.other_log_readers()
            if has_trigger_numbers and health.copied_by_init() is None:
                raise refusal(
                    self._context.name,
                    "an older version of bridge has installed it, and did not record the last "
                    "event from before `bridge init`",
                    _REINSTALL,
                )

    def _require_matchable(self, partitions: Mapping[PartitionId, PartitionEvidence]) -> None:
        index, journal = self._index, self._context.name
        if not self._used_topics:
            template = self._context.config.topics_of(journal).name
            raise refusal(
                journal,
                f"no topic of topics.name={template} has ever held a record",
                "make topics.name match the connector's route.topic.replacement. If the "
                "connector has published nothing, just start the relay",
            )
        for copy in index.records(_COPIES_WITHOUT_ID):
            if copy.offset > partitions[copy.topic, copy.partition].last_offset:
                equal = "topic = ? AND key = ? AND payload = ? LIMIT 1"
                [row] = index.rows(equal, copy.topic, copy.pid, copy.payload)
                raise refusal(
                    journal,
                    f"the record at offset {copy.offset} of partition {copy.partition} has the key "
                    f"and value of {example_of(row)}, but it has no header id, so events could be "
                    "duplicated",
                    "if it is another service's, let the connector publish a later event there; "
                    f"else make the connector write that header, then {_REINSTALL}",
                )
        for *fields, topic in index.select(_OTHER_TOPIC):
            event = example_of(RowEntry._make(fields))
            raise refusal(
                journal,
                f"the relay would publish {event}, but the connector has chosen {topic}",
                "make topics.name, topics.map and columns.tags_column match the connector's "
                "route.* options",
            )
        if repeated := index.first_row(_HAS_REPEATED_ID):
            raise refusal(
                journal,
                f"{example_of(repeated)} has the id of an earlier event, so its record cannot be "
                "identified",
                f"make the application use unique ids, then {_REINSTALL}",
            )
