"""Re-anchor a journal: compare it with its topics, and publish what they lack."""

from collections.abc import Iterator, Sequence
from contextlib import closing
from functools import partial
from itertools import groupby
from typing import TextIO

from bridge.admin.cursor_reset import CursorReset
from bridge.admin.health.bypassed import bypassed_finding, unseen_rows
from bridge.admin.losses import describe_losses
from bridge.admin.start_point import last_rejected_number
from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.core.model.cursor import furthest_behind
from bridge.core.model.losses import LossCause
from bridge.core.model.rows import persistence_id_text
from bridge.core.model.sharding import Shard
from bridge.core.relay.reanchoring import require_reanchoring
from bridge.errors import OperatorError
from bridge.journals.ports.start import RecordsStart, RelistsRows
from bridge.journals.registry import open_outbox_state, trigger_numbers_events
from bridge.ops.reanchor.diff import TopicDiff
from bridge.ops.reanchor.log_loss import LogLoss, describe_marked_rows, find_log_loss
from bridge.ops.reanchor.prepared import await_prepared_transactions
from bridge.ops.reanchor.report import Difference, DiffReport
from bridge.reconcile.report import Doubt
from bridge.reconcile.verdict import IfUnknown
from bridge.reconcile.verification.run import verify
from bridge.records.cut_over import POLLER_NOTE
from bridge.records.lost_events import LostEvent, given_up_note
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import encode_lost, lost_key
from bridge.relay.clean_up_proof import revoke_proofs
from bridge.relay.take_over import TakeOver

__all__ = ["Reanchorer"]

_NOT_RECOVERED = (
    "not compared: events that are neither in the table nor in the retained log; if the relay "
    "had not published them, they are lost"
)
_TOPIC_DELETED = (
    "not compared: events of a deleted topic whose rows are gone too; if there are any, they are "
    "lost for the consumers that had not read them"
)
_WITHOUT_TRIGGER = (
    "not compared: rows that were written and deleted{or_marked} while no trigger existed, or that "
    "no relay had published before `bridge uninstall` and that are gone; if there are any, they "
    "are lost"
)
_UNDECIDED = {
    Difference.UNKNOWN_ID: Doubt(
        one="row may be the event of a published record, or a new one",
        many="rows may be the events of published records, or new ones",
        why=(
            ": the id or the content is a record's, but neither a UUID nor a time shows that they "
            "are the same"
        ),
        hint=(
            "add `--if-unknown skip` if the relay had published them, as is usual after their "
            "payloads were migrated or redacted, or `--if-unknown publish` if they are new, as "
            "after the ids have restarted; `--dry-run --report FILE` lists them"
        ),
    ),
    Difference.UNKNOWN_AGE: Doubt(
        one="row has no record",
        many="rows have no record",
        why=(
            ", and may predate `start: now`: neither id nor time is above those at the first "
            "`bridge init`, but the commit may have come later"
        ),
        hint="add `--if-unknown publish`, which also publishes the rows from before the first "
        "`bridge init` unless you delete them first, or `--if-unknown skip`, which loses the later "
        "ones; `--dry-run --report FILE` lists them",
    ),
    Difference.UNKNOWN_ORDER: Doubt(
        one="row has no record in its compacted topic",
        many="rows have no record in their compacted topic",
        why=(
            ", and nothing shows which event of the key is the last: there is no rising id, and "
            "no times more than 5 s apart"
        ),
        hint=(
            "add `--if-unknown skip`, which leaves those keys as they are, or `--if-unknown "
            "publish`, which takes the table's order. That may be random, and end a key on an "
            "older state or bring it back. Then let the application write each key's current "
            "state again; `--dry-run --report FILE` lists the keys"
        ),
    ),
    Difference.UNKNOWN: Doubt(
        one="event has no record",
        many="events have no record",
        why=", but the topics' first records were deleted, so it is unknown whether there was one",
        hint=(
            "add `--if-unknown skip` if the relay had published them, or `--if-unknown publish`, "
            "which may duplicate them; `--dry-run --report FILE` lists them. After `pg_upgrade` "
            "or a planned failover, use --same-history"
        ),
    ),
}
"""The differences that need ``--if-unknown``, with the message and the hint of each."""


class Reanchorer(CursorReset):
    """Compares a journal with its topics, publishes the missing events and rewrites the cursors.

    Args:
        by_number: match events by sequence number or event id alone, ignoring their content.
        report: receives each difference as a line of JSON.
        if_unknown: the decision for events that have no record, but may have been published.
        drop_events: go on without events that only a transaction log has held.

    Raises:
        FencedError: relays are running.
        OperatorError: it cannot be determined which events belong in the topics.
        BridgeError: the database or the brokers cannot be read.
    """

    _marks_late = True  # rows that a trigger has missed overtake older copies that still wait

    def __init__(
        self,
        config: Config,
        journal: str,
        *,
        by_number: bool = False,
        report: TextIO | None = None,
        if_unknown: IfUnknown | None = None,
        drop_events: bool = False,
    ) -> None:
        super().__init__(config, journal)
        self._by_number = by_number
        self._if_unknown = if_unknown
        self._drops_events = drop_events
        self._reads_log = self._context.journal.ordering in {"wal", "binlog"}
        self._or_marked = " or marked" if self._context.journal.effective_layout.sent else ""
        # Between two installations the events were the poller's to send, so no gap is a loss.
        self._follows_poller = self._is_second_hand_over()
        may_lack_log = self._reads_log and not self._follows_poller
        self._log_loss = find_log_loss(self._context, self._cursors) if may_lack_log else LogLoss()
        lacks_log = self._log_loss.gap is not None
        self._marked_rows = describe_marked_rows(self._context) if lacks_log else []
        self._comparison = self._compare(report)

    @property
    def findings(self) -> DiffReport:
        """The differences between the journal and its topics."""
        return self._comparison.findings

    def lines(self) -> list[str]:
        """Describe the differences, and the events that could not be compared."""
        found = self.findings.lines()
        earlier = (f"not compared: {loss}" for loss in describe_losses(self._comparison.losses))
        if unseen := [*self._unseen(), *self._bypassed(), *earlier]:
            return [*(found or ["the topics lack no event that could be read"]), *unseen]
        return found or ["journal and topics agree"]

    def require_decided(self) -> None:
        """Raise `OperatorError` if events may be lost or duplicated, and no option allows that."""
        if self._reads_log and not self._drops_events:
            self._log_loss.require_none(
                self._context.name,
                deletes_rows=self._comparison.deletes_rows(),
                or_marked=self._or_marked,
            )
        if self._if_unknown is None:
            self.findings.require_none(self._context.name, _UNDECIDED, "reanchor-refused")

    def run(self) -> None:
        """Publish the missing events. Afterwards relays can start.

        Raises:
            FencedError: relays are running.
            BridgeError: a step failed; running it again resumes there.
        """
        self.require_decided()
        self._store_renumbering()
        notes, now_ms = dict(self._comparison.topics.notes), wall_clock_ms()
        if self._unseen() or self._skips_rows():
            notes |= given_up_note(LossCause.REANCHOR, now_ms)
        if self.findings.lost and any(self._newly_lost()):
            notes |= given_up_note(LossCause.DATABASE, now_ms)
        self._begin(notes)
        # A relay outside the group may have written; it is fenced by now.
        if not self._comparison.topics.is_current(self._context):
            self.close()
            self._comparison = self._compare()
            self.require_decided()
        for shard in range(self._shards):
            if lost := self._lost_records(shard):
                self._commit(shard, partial(require_reanchoring, owner=self._owner), lost)
        self._publish(self._comparison.row_filter)
        # A topic may have lost a record that nothing has replaced, so the clean-up starts over.
        config, name = self._context.config, self._context.name
        revoke_proofs(config, name, [stored.cursor for stored in self._context.cursors()])
        self._finish({})  # first, so that no relay waits for a failed comparison
        if self._context.journal.cleans_up:
            verify(config, name, self._context.brokers, with_receipts=True, is_reanchored=True)

    def close(self) -> None:
        """Delete the temporary index."""
        self._comparison.close()

    def _prepare(self) -> None:
        await_prepared_transactions(self._context)
        if isinstance(installer := self._context.open_installer(), RelistsRows):
            slowest = furthest_behind(self._cursors)
            used = last_rejected_number(self._context, self._cursors)
            installer.relist_rows(slowest.position if slowest else None, used)

    def _after_reset(self) -> None:
        if self._reads_log:
            installer = self._context.open_installer()
            installer.renew_backfill()
            installer.accept_log_gap()

    def _is_second_hand_over(self) -> bool:
        """Raise `OperatorError` if it is one, and would repeat rows that the poller has sent."""
        context = self._context
        take_over = TakeOver(context.config, context.name, context.brokers)
        if not take_over.is_handed_back(self._cursors):
            return False
        if context.journal.replaces_poller_without_mark and POLLER_NOTE in context.ledger().notes:
            raise OperatorError(
                f"journal {context.name}: its poller has run again, and leaves its sent rows in "
                "the table, so a re-anchoring would repeat them",
                "run `bridge cut-over`, with the poller stopped",
                code="reanchor-refused",
            )
        take_over.require_stopped_poller()
        return True

    def _unseen(self) -> list[str]:
        """Describe the events that this re-anchoring cannot read."""
        unseen = [*self._log_loss.lines(), *self._marked_rows]
        is_from_log = self._context.journal.is_outbox_from_log
        if is_from_log and not (self._follows_poller or self._is_first_start()):
            unseen = unseen or [_NOT_RECOVERED]
        if self._comparison.trigger.is_reinstalled and not self._follows_poller:
            unseen.append(_WITHOUT_TRIGGER.format(or_marked=self._or_marked))
        topics = (topic for cursor in self._cursors for topic in cursor.topics)
        is_deleted = any(
            self._start.topic_ids.get(topic.name) != topic.topic_id for topic in topics
        )
        if is_deleted and trigger_numbers_events(self._context.config, self._context.name):
            unseen.append(_TOPIC_DELETED)
        return unseen

    def _bypassed(self) -> list[str]:
        """Describe the rows that have no number, because the trigger has never seen them."""
        context = self._context
        if not trigger_numbers_events(context.config, context.name):
            return []
        found = bypassed_finding(context.name, unseen_rows(context))
        return [f"not compared: {found.what}; {found.hint}"] if found else []

    def _skips_rows(self) -> bool:
        """Return whether the operator has decided to skip rows that may be unpublished."""
        return self._if_unknown == "skip" and any(map(self.findings.count, _UNDECIDED))

    def _is_first_start(self) -> bool:
        """Return whether nothing was published yet, so that the log has lost no unread event."""
        if self._cursors or self._comparison.has_records():
            return False
        installer = self._context.open_installer()
        return isinstance(installer, RecordsStart) and not installer.start_record().has_run

    def _newly_lost(self) -> Iterator[LostEvent]:
        """Yield the lost events that no earlier re-anchoring has reported."""
        ledger = self._context.ledger()
        by_event = groupby(self._comparison.lost(), lambda lost: (lost.pid, lost.sequence_nr))
        for (pid, number), group in by_event:
            event = LostEvent(persistence_id_text(pid), number)
            topics = [record.topic for record in group]
            # Two records in one topic: the number was used again, and that event is lost too.
            if not ledger.has_lost(*event) or len(set(topics)) < len(topics):
                yield event

    def _store_renumbering(self) -> None:
        numbers = self._comparison.trigger.renumbering
        if numbers and (state := open_outbox_state(self._context.config, self._context.name)):
            with closing(state):
                state.renumber(numbers)

    def _compare(self, report: TextIO | None = None) -> TopicDiff:
        return TopicDiff(
            self._context,
            self._start,
            by_number=self._by_number,
            report=report,
            cursors=self._cursors,
            if_unknown=self._if_unknown,
        )

    def _lost_records(self, shard: int) -> Sequence[OutboundRecord]:
        """Return the parked-topic records that list the events which the journal has lost."""
        return [
            self._parked_record(shard, lost_key(pid), encode_lost(numbers))
            for pid, numbers in self.findings.lost.items()
            if Shard.of(pid, self._shards) == shard
        ]
