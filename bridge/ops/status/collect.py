"""Collect a journal's status from the database and the brokers, not from a relay.

The lag is counted in the journal, so a relay that is alive but stuck shows up.
"""

from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, field

from bridge.admin.context import JournalContext
from bridge.admin.cursors import (
    identity_mismatch,
    read_cursors_or_fail,
    slowest_cursor,
)
from bridge.admin.health.bypassed import bypassed_finding, unseen_rows
from bridge.admin.health.clean_up import clean_up_report
from bridge.admin.health.id_reuse import id_reuse_problem
from bridge.admin.health.lag import LAG_LIMIT, open_journal_health, unpublished_rows
from bridge.admin.health.parked import ParkedSummary, summary_of
from bridge.admin.health.slot import retained_wal_problems
from bridge.admin.losses import losses_in_database, open_losses
from bridge.config import Config
from bridge.core.clean_up import CleanUpReport
from bridge.core.gaps import MAX_MISSING
from bridge.core.model.cursor import Cursor
from bridge.core.model.losses import Losses
from bridge.core.model.positions import GapsPosition, Position
from bridge.core.relay.resharding import unfinished
from bridge.errors import BridgeError, OperatorError
from bridge.journals.ports.health import (
    Blocker,
    JournalHealth,
    Lag,
    OutboxSize,
    RetainedLog,
    StandbySlot,
)
from bridge.kafka.admin.topic_identity import require_same_topic
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.consume.membership import GroupMember
from bridge.kafka.factory import pause_store, relay_group
from bridge.kafka.state.cursors import CommittedCursor
from bridge.ops.status.discovery import DiscoveryStatus, discovery_of
from bridge.records.lost_events import LostEvents
from bridge.records.parked_codec import ParkedLedger
from bridge.records.pause_codec import Pause
from bridge.relay.position_text import backfills_by_id

__all__ = ["JournalStatus", "collect_status"]


@dataclass
class JournalStatus:
    """The status of one journal. After a failed query it keeps the results of the earlier ones.

    Attributes:
        ordering: the ordering in use.
        cursor: the cursor that lags most; None if none was committed yet, or it is lost.
        shards: the cursors of all shards.
        relays: the members of the relay group; None during a rebalance.
        lag: committed but unpublished rows; None without a position in this database, or if the
            query failed.
        blockers: open transactions with uncommitted rows; None if they cannot be listed.
        identity_ok: whether the database matches the cursor; None without a cursor.
        bypassed: rows that the trigger or other capture missed, up to `BYPASSED_LIMIT`.
        unmatched: rows without sequence numbers that it missed, or that were changed.
        outbox: the size of the outbox; None without one.
        kept_log: the WAL retained for the relays; None unless they read it.
        standby_slots: whether each standby has a usable copy of the replication slot.
        discovery: how events were found; None for a journal with a commit order.
        parked: totals of parked events; None if they cannot be read.
        pause: the oldest pause in force.
        lost_events: the latest loss that an automatic re-anchoring has found.
        problems: conditions that stop the relay until an operator acts.
        failure: the error that interrupted the queries of the journal.
        backfills_by_id: ``columns.id`` orders the backfill.
        clean_up: its latest report; None without ``delete_after_ms``.
        losses: the reports of lost events that are not acknowledged.
    """

    journal: str
    database: str
    layout: str
    ordering: str
    cursor: CommittedCursor | None
    shards: Sequence[CommittedCursor] = ()
    relays: Sequence[GroupMember] | None = ()
    lag: Lag | None = None
    blockers: Sequence[Blocker] | None = ()
    identity_ok: bool | None = None
    bypassed: int | None = None
    unmatched: int | None = None
    outbox: OutboxSize | None = None
    kept_log: RetainedLog | None = None
    standby_slots: Sequence[StandbySlot] = ()
    discovery: DiscoveryStatus | None = None
    parked: ParkedSummary | None = None
    pause: Pause | None = None
    lost_events: LostEvents | None = None
    problems: tuple[str, ...] = ()
    failure: BridgeError | None = None
    backfills_by_id: bool = False
    clean_up: CleanUpReport | None = None
    losses: Losses = field(default_factory=dict)

    @property
    def exit_code(self) -> int:
        """6 if an operator must act, else the exit code of `failure`, else 0."""
        if self.problems or self.losses:
            return OperatorError.exit_code
        return self.failure.exit_code if self.failure else 0


def collect_status(config: Config, journal: str) -> JournalStatus:
    """Query a journal, its cursors and its topics.

    Raises:
        BridgeError: the brokers cannot be reached.
    """
    return _Collector(JournalContext(config, journal)).collect()


class _Collector:
    def __init__(self, context: JournalContext) -> None:
        self._context = context
        self._problems: list[str] = []

    def collect(self) -> JournalStatus:
        config, name, settings = self._context.config, self._context.name, self._context.journal
        cursors = self._cursors()
        found = slowest_cursor(cursors)
        ledger, lost_events = self._parked()
        discovery = discovery_of((stored.cursor.position for stored in cursors), settings.watermark)
        status = JournalStatus(
            journal=name,
            database=settings.database,
            layout=settings.layout,
            ordering=discovery.ordering if discovery else settings.effective_ordering,
            cursor=found,
            shards=cursors,
            discovery=discovery,
            parked=summary_of(ledger) if ledger else None,
            lost_events=lost_events,
            backfills_by_id=backfills_by_id(settings),
        )
        with closing(open_journal_health(self._context)) as health:
            try:
                self._context.require_current_format()
                self._query_identity(health, status)
                self._query_journal(health, found.cursor if found else None, status)
            except BridgeError as e:
                status.failure = e
        status.relays = relay_group(config, name).members()
        status.pause = next(iter(pause_store(config, name).active()), None)
        status.problems = tuple(self._problems)
        status.losses = open_losses(ledger, in_database=status.losses) if ledger else {}
        return status

    def _cursors(self) -> list[CommittedCursor]:
        try:
            found = read_cursors_or_fail(self._context)
        except OperatorError as e:
            self._problems.append(e.what)
            return []
        changes = {stored.cursor.resharding for stored in found if stored.cursor.resharding}
        self._problems += [unfinished(self._context.name, change).what for change in changes]
        if slow := slowest_cursor(found):
            self._problems += _changed_topics(slow.cursor, self._context.topics)
        return found

    def _parked(self) -> tuple[ParkedLedger | None, LostEvents | None]:
        try:
            ledger = self._context.ledger()
            return ledger, LostEvents.from_notes(ledger.notes)
        except OperatorError as e:
            self._problems.append(e.what)
            return None, None

    def _query_identity(self, health: JournalHealth, status: JournalStatus) -> None:
        """Check every shard: a new primary may cover one shard's cursor and not another's."""
        for shard in status.shards:
            problem = identity_mismatch(self._context, health, shard.cursor)
            status.identity_ok = problem is None
            if problem is not None:
                self._problems.append(problem)
                return

    def _query_journal(
        self, health: JournalHealth, cursor: Cursor | None, status: JournalStatus
    ) -> None:
        status.kept_log = health.kept_log()
        if status.kept_log is not None:
            limit = self._context.journal.kept_log_max_bytes
            found = retained_wal_problems(self._context.name, status.kept_log, limit)
            self._problems += [what for what, _ in found]
        # A position says nothing about the rows of another database than its own.
        if status.identity_ok or not self._problems:
            status.lag = unpublished_rows(self._context, health, cursor)
        if cursor is not None and status.lag is not None and status.lag.rows:
            self._problems += _too_many_missing(self._context.name, cursor.position)
        status.standby_slots = health.standby_slots()
        status.blockers = health.blockers()
        status.outbox = health.outbox(LAG_LIMIT)
        status.losses = losses_in_database(self._context.journal, health)
        status.clean_up = clean_up_report(self._context)
        status.bypassed, status.unmatched = unseen = unseen_rows(self._context)
        if status.bypassed and (finding := bypassed_finding(self._context.name, unseen)):
            self._problems.append(finding.what)
        if cursor is not None and not self._problems:
            refusal = id_reuse_problem(self._context, health, cursor)
            self._problems += [refusal.what] if refusal else []


def _too_many_missing(journal: str, position: Position) -> Iterator[str]:
    """Yield a problem if so many ids are missing that the relay has stopped reading."""
    if isinstance(position, GapsPosition) and len(position.missing.ranges) >= MAX_MISSING:
        yield (
            f"journal {journal}: {MAX_MISSING} ranges of ids are missing, so the relay reads no "
            "row that would add another gap: end the open transactions listed here"
        )


def _changed_topics(cursor: Cursor, topics: KafkaTopics) -> Iterator[str]:
    facts = topics.facts([t.name for t in cursor.topics])
    for topic in cursor.topics:
        try:
            require_same_topic(topic, facts.get(topic.name))
        except OperatorError as e:
            yield e.what
