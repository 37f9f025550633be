"""Select the events of a journal that precede given offsets of a projection's topics.

Relays and writers may be running or stopped. The selection is exact because of this order:

1. The caller has taken the offsets, and the transactions that were open below them have ended.
2. The journal's rows, and each shard's cursor. Every record below the offsets is from an event
   before that cursor. The rows after it will come from the topics.
3. The parked and discarded events, which come from the topics or never.
4. The topics from the offsets to their present ends. They hold all other events that were published
   since step 1, and those are left to the workers too.

So no event is both applied by the rebuild and read by a worker, and the dedupe state is not needed
for that. A row that a poller or Debezium has sent gets no record from the relay, so it is applied.
"""

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import cursors_in_use
from bridge.admin.progress import ProgressCallback
from bridge.core.model.rows import EncodedRowKey
from bridge.core.plurals import count_of
from bridge.errors import OperatorError
from bridge.ops.projection.journal_events import JournalEvents
from bridge.ops.projection.topics import SubscribedTopics
from bridge.projections.spec import ProjectionSpec
from bridge.reconcile.history import History
from bridge.reconcile.selection import EventFilter
from bridge.reconcile.verdict import IfUnknown
from bridge.reconcile.whole_journal import shown_key
from bridge.records.cut_over import CutOver

__all__ = ["JournalCut"]

_ACCEPT_LOSS = "accept a read model without them with start='earliest-available'"
_RENUMBER = (
    "number them anew, once the topics no longer have their former records: stop the writers, let "
    "the relays catch up and stop them, and run `bridge uninstall`, `bridge init` and "
    "`bridge cursors reanchor --if-unknown skip`"
)


class JournalCut:
    """Selects the events of one journal.

    Args:
        cut: its high watermarks are the offsets.
        if_unknown: the decision for rows whose order or identity is unknown.
    """

    def __init__(
        self,
        projection: ProjectionSpec,
        context: JournalContext,
        cut: SubscribedTopics,
        if_unknown: IfUnknown | None,
    ) -> None:
        self._projection = projection
        self._context = context
        self._if_unknown = if_unknown
        self._tags = [tag for tag in projection.tags if context.names.of_tag(tag)]
        self._topics = {topic for tag in self._tags if (topic := context.names.of_tag(tag))}
        self._topic_ids = cut.ids
        self._logs = {tp: log for tp, log in cut.logs.items() if tp[0] in self._topics}

    def read_into(self, events: JournalEvents, progress: ProgressCallback) -> None:
        """Fill `events` and put them in order; blocks.

        Raises:
            OperatorError: the journal cannot supply all events.
            BridgeError: the database, the brokers or the schema registry cannot be read.
        """
        context = self._context
        if not self._may_have_events():
            return
        if context.journal.message_prefix:
            why = "no table holds its logical messages"
            raise self._refusal(why, "rebuild from the topics, without --from-journal")

        self._require_same_topics()
        history = History(
            context,
            EventFilter(tags=self._tags),
            events.spool,
            events.index,
            events.counts,
            self._refusal,
            cut={tp: log.end for tp, log in self._logs.items()},
            includes_marked=True,
            if_unknown=self._if_unknown,
        )
        history.read(progress)

        # Until then the cursors have not passed the rows that it leaves to the former producer.
        cut_over = CutOver.from_notes(history.ledger.notes)
        if cut_over is not None and not cut_over.finished:
            raise self._refusal(
                "its cut-over has not finished", "run `bridge cut-over` again first"
            )

        needs_all = self._projection.start != "earliest-available"
        if needs_all:
            self._require_none_deleted(events, history.first_deleted)
            self._require_no_deleter(history, cut_over)

        events.leave_to_workers()
        history.restore_order()
        history.require_decided("applies")
        if problem := events.put_in_order():
            raise self._refusal(f"the published {problem}", "correct its row, and run this again")
        if needs_all:
            self._require_rows_of_producer(events, history, cut_over)

    def _may_have_events(self) -> bool:
        """Return whether a relay or a poller may have published events with these tags."""
        used = {topic.name for cursor in cursors_in_use(self._context) for topic in cursor.topics}
        has_records = any(log.end for log in self._logs.values())
        has_poller = bool(self._topics) and self._context.journal.replaces_poller
        return has_records or has_poller or not used.isdisjoint(self._topics)

    def _require_same_topics(self) -> None:
        """A re-anchor refills a deleted topic, and the workers would apply its events again."""
        for cursor in cursors_in_use(self._context):
            for topic in cursor.topics:
                if topic.name in self._topics and self._topic_ids.get(topic.name) != topic.topic_id:
                    why = f"topic {topic.name} was deleted or recreated"
                    raise self._refusal(why, "run `bridge cursors reanchor` first")

    def _require_none_deleted(self, events: JournalEvents, deleted: EncodedRowKey | None) -> None:
        is_event_store = self._context.journal.effective_layout.sequence_nr is not None
        if is_event_store and (first := events.spool.without_start()):
            raise self._incomplete(f"its first event of an entity is {shown_key(first)}")

        # This comes first, because the record of a changed row looks like that of a deleted one.
        if unreadable := events.counts.unreadable:
            rows = count_of(unreadable, "row was", "rows were")
            raise self._refusal(
                f"{rows} deleted while being read, or not numbered by the trigger: the id, key or "
                "payload was changed, or the insert bypassed it",
                f"run this again if `bridge verify` lists none as missing. Otherwise {_RENUMBER}. "
                f"Or undo the change, or {_ACCEPT_LOSS}",
            )
        if deleted is not None:
            raise self._incomplete(f"it lacks event {shown_key(deleted)}, which was published")

    def _require_no_deleter(self, history: History, cut_over: CutOver | None) -> None:
        """Refuse a table that may lack rows of which no record of the relay is left."""
        journal = self._context.journal
        if journal.delete_after_ms is not None and (history.may_lack_records or cut_over):
            raise self._unproven("`delete_after_ms` is set, and the topics do not show all events")

        # A poller that keeps its rows has a mark or a cut-over.
        if journal.replaces_poller_without_mark and cut_over is None:
            raise self._unproven("with `sent: false`, the poller has deleted the rows that it sent")

    def _require_rows_of_producer(
        self, events: JournalEvents, history: History, cut_over: CutOver | None
    ) -> None:
        """Refuse a table that lacks rows which the former producer has sent."""
        if self._context.journal.replaces_poller:
            # Its records have no event id. They may repeat, and may spell a key otherwise.
            keys = events.count_foreign_keys()
            if keys > events.spool.count_entities():
                counted = count_of(keys, "key")
                raise self._unproven(f"other producers' records have {counted}, and its rows fewer")
            if surplus := history.surplus_of_poller:
                raise self._unproven(
                    f"other producers' records outnumber the poller's rows by {surplus}"
                )
        elif cut_over is not None:
            without_row = events.count_foreign_without_row() - events.counts.unknown
            if without_row > 0:
                counted = count_of(without_row, "event")
                raise self._unproven(f"Debezium's records have {counted} with no row")

    def _incomplete(self, evidence: str) -> OperatorError:
        return self._refusal(f"events were deleted: {evidence}", f"restore them, or {_ACCEPT_LOSS}")

    def _unproven(self, why: str) -> OperatorError:
        return self._refusal(f"events may have been deleted: {why}", _ACCEPT_LOSS)

    def _refusal(self, why: str, hint: str) -> OperatorError:
        return OperatorError(
            f"projection {self._projection.name} cannot be rebuilt from journal "
            f"{self._context.name}: {why}",
            f"nothing was changed; {hint}",
            code="command-refused",
        )
