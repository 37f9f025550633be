"""The event loop around the state machine: performs its effects and reports their outcomes."""

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial

from bridge.core.model.cursor import Cursor
from bridge.core.model.losses import LossCause
from bridge.core.model.positions import BackfillPosition, BinlogPosition
from bridge.core.model.rows import RowKey
from bridge.core.relay.accumulator import ParkingCounts
from bridge.core.relay.effects import (
    Attached,
    AttachJournal,
    CheckTopics,
    CursorRead,
    Effect,
    Failed,
    Outcome,
    PageRead,
    Publish,
    Published,
    ReaderEffect,
    ReadPage,
    ReadParked,
    RenewWitness,
    Stop,
    Verdict,
    WaitUntil,
)
from bridge.core.relay.machine import Phase, RelayMachine
from bridge.drivers.failures import DeadlockError
from bridge.errors import BridgeError, FencedError, UnavailableError, shortened
from bridge.journals.shared.restores.witness import NO_TIMELINE
from bridge.kafka.acl.errors import is_acl_missing_at_start
from bridge.logs import get_logger
from bridge.logs.losses import recording_losses, report_loss
from bridge.records.outbound import OutboundRecord
from bridge.relay.outages import OutageClassifier
from bridge.relay.position_text import position_text
from bridge.relay.shard.observer import CommitReport, ShardObserver, ShardReport
from bridge.relay.shard.publisher import ShardPublisher
from bridge.relay.shard.reader import ShardReader
from bridge.relay.shard.reader_thread import ReaderThread
from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["RelayDriver"]

_log = get_logger("bridge.relay")

FENCED_ALARM = 3
"""This many fencings within a minute raise an alarm: two relays are probably competing."""

MINUTE_MS = 60_000

_LOGGED_KEYS = 10

_WORKING = ShardReport(claimed=True, proven=True)

_ReaderThread = ReaderThread[ReaderEffect, Outcome[OutboundRecord]]
Message = tuple[ReaderEffect, Outcome[OutboundRecord] | BaseException] | tuple[()]
"""An effect and its outcome. An empty tuple wakes the loop to check for a stop request."""


class RelayDriver:
    """Runs one shard: state machine and publisher on this thread, the reader on another.

    Args:
        runtime: provides the state machine's clock.
        shard: the shard number, for logs and the observer.
        backfills_by_id: see `position_text`.
        on_commit: gets each committed cursor; it must not wait.

    Attributes:
        report: the current state; replaced atomically, so any thread may read it.
        released: whether the shard has stopped and closed its producer.
        detached_at_ms: since when the journal is unreachable; None if it is reachable.
    """

    def __init__(
        self,
        machine: RelayMachine[OutboundRecord],
        reader: ShardReader,
        publisher: ShardPublisher,
        runtime: Runtime,
        shard: int = 0,
        observer: ShardObserver | None = None,
        outages: OutageClassifier | None = None,
        *,
        backfills_by_id: bool = False,
        on_commit: Callable[[Cursor], None] | None = None,
    ) -> None:
        self._on_commit = on_commit
        self._backfills_by_id = backfills_by_id
        self._outages = outages or OutageClassifier()
        self._failing_since_ms: float | None = None
        self._shard = shard
        self._observer = observer or ShardObserver()
        self._log = _log.bind(shard=shard)
        self.report = ShardReport()
        self._has_read_rows = False  # since the last failure
        self._reader_waits = False  # it is in a `ReadPage` that waits for the log
        self._machine = machine
        self._reader = reader
        self._publisher = publisher
        self._runtime = runtime
        self._clock_ms = runtime.clock_ms
        self._inbox: Inbox[Message] = runtime.inbox()
        self._stopping = False
        self._commit_requested = False
        self.released = False
        self._began_ms = self._clock_ms()
        self._turn_ms = self._began_ms  # of the loop's latest turn, which counts as progress
        self._thread: _ReaderThread | None = None
        self.detached_at_ms: float | None = None
        self._reported_duplicates = 0
        self._reported_late = 0
        self._reported_parking_counts = ParkingCounts()
        self._reported_stall: str | None = None
        self._timeline: int | None = None  # of the committed cursor
        self._fenced_ms: deque[float] = deque(maxlen=FENCED_ALARM)

    def stop(self) -> None:
        """Request a clean stop; safe in a signal handler and from any thread."""
        self._stopping = True
        self._publisher.hurry()
        self._inbox.put(())

    def request_commit(self) -> None:
        """Commit the cursor after the next poll, even without rows; safe from any thread."""
        self._commit_requested = True
        self._inbox.put(())

    @property
    def progress_ms(self) -> float:
        """The time of the last progress of the slower of the two threads."""
        running = self._thread.running if self._thread else None
        if running is None:
            return self._turn_ms
        effect, began_ms = running
        return self._turn_ms if _is_unbounded(effect) else min(self._turn_ms, began_ms)

    @property
    def topics(self) -> list[str]:
        """Names of the tag topics used so far."""
        cursor = self._machine.cursor
        return [topic.name for topic in cursor.topics] if cursor else []

    @property
    def rows(self) -> int:
        """Rows committed so far."""
        return self._machine.stats.rows

    @property
    def sent_rows(self) -> int:
        """Those of the rows that were published or parked."""
        return self.rows - self._machine.stats.without_topic

    def run(self) -> None:
        """Relay until stopped or caught up.

        Raises:
            BridgeError: the shard cannot continue.
        """
        with recording_losses(self._note_loss):
            self._run()

    def _run(self) -> None:
        self._thread = thread = ReaderThread(
            self._runtime, self._reader.perform, self._deliver, self._reader.interrupt
        )
        try:
            self._loop(thread)
        finally:
            self._reader.wake()
            # Close the producer first: consumers may be waiting for its open transaction.
            self._publisher.publisher.close()
            self.released = True
            if thread.end():
                self._reader.close()

    def _loop(self, thread: _ReaderThread) -> None:
        while True:
            self._take_outcomes(wait_ms=0)
            self._turn_ms = self._clock_ms()
            self._machine.must_commit = self._publisher.losses.are_pending or self._commit_requested
            if self._stopping:
                self._machine.stop(self._turn_ms)
            # A reader that waits for the log is woken once the machine has other work for it.
            if self._reader_waits and not self._machine.log_wait_ms(self._turn_ms):
                self._reader_waits = False
                self._reader.wake()
            effect = self._machine.next_effect(self._turn_ms)
            match effect:
                case Stop():
                    if effect.error is not None:
                        raise effect.error
                    return
                case WaitUntil():
                    self._turn_ms = max(self._turn_ms, effect.at_ms)  # a pause is not a stall
                    self._take_outcomes(wait_ms=effect.at_ms - self._clock_ms())
                case AttachJournal() | CheckTopics() | ReadPage() | ReadParked() | RenewWitness():
                    self._submit(thread, effect)
                case _:
                    began_ms = self._clock_ms()
                    outcome = self._publisher.perform(effect, partial(self._prefetch, thread))
                    self._receive(effect, outcome, self._clock_ms() - began_ms)

    def _prefetch(self, thread: _ReaderThread) -> None:
        """Keep the reader busy; the publisher calls this while it sends a transaction."""
        self._take_outcomes(wait_ms=0)
        self._turn_ms = self._clock_ms()
        effect = self._machine.prefetch(self._turn_ms)
        if effect is not None:
            self._submit(thread, effect)

    def _submit(self, thread: _ReaderThread, effect: ReaderEffect) -> None:
        self._reader_waits = isinstance(effect, ReadPage) and effect.wait_ms > 0
        thread.submit(effect)

    def _deliver(
        self, effect: ReaderEffect, outcome: Outcome[OutboundRecord] | BaseException
    ) -> None:
        self._inbox.put((effect, outcome))

    def _take_outcomes(self, wait_ms: float) -> None:
        """Pass queued outcomes to the machine, waiting up to `wait_ms` for the first."""
        message = self._inbox.get(wait_ms)
        while message is not None:
            if message:
                effect, outcome = message
                self._reader_waits = False
                if isinstance(outcome, BaseException):
                    raise outcome
                self._receive(effect, outcome)
            message = self._inbox.get(0)

    def _receive(
        self, effect: Effect[OutboundRecord], outcome: Outcome[OutboundRecord], took_ms: float = 0.0
    ) -> None:
        was_running = self._machine.phase is Phase.RUNNING
        if isinstance(outcome, Failed):
            outcome = self._reclassified(outcome)
        self._machine.receive(effect, outcome, self._clock_ms())
        if isinstance(effect, AttachJournal):
            self._note_attachment(isinstance(outcome, Attached))
        match effect, outcome:
            case _, Failed():
                self._report_failure(effect, outcome)
            case _, PageRead():
                self._report_left_out(outcome)
                self._report_stall()
                self._has_read_rows = self._has_read_rows or bool(outcome.rows)
                # Only their commit shows that rows can be published; an idle shard has none.
                if was_running and not self._has_read_rows:
                    self._note_success()
            case _, CursorRead(cursor):
                self._timeline = cursor.identity.timeline if cursor else None
            case _, Attached():
                position = position_text(outcome.position, by_id=self._backfills_by_id)
                self._log.info("attached", position=position)
            case Publish(), Published():
                self._commit_requested = False
                if self._on_commit is not None:
                    self._on_commit(outcome.cursor)
                self._observer.committed(self._commit_of(effect, outcome, took_ms))
                self._report_switch_over(outcome.cursor.identity.timeline)
                self._report_dropped()
                self._report_parked()
                if was_running:
                    self._note_success()
                else:  # the first cursor commits even if every tag topic rejects writes
                    self.report = replace(self.report, claimed=True)
            case _:
                pass

    def _report_failure(self, effect: Effect[OutboundRecord], failure: Failed) -> None:
        error = failure.error
        if isinstance(error, DeadlockError):
            self._log.info("deadlock_retried", error=error.what)
            self.report = replace(self.report, proven=False)
        elif failure.throttled and failure.verdict in (Verdict.NEW_PRODUCER, Verdict.FENCED):
            self._log.info("throttled", error=error.what, hint="smaller transactions follow")
            self.report = replace(self.report, proven=False)
        else:
            # A rebalance ends a shard so. The relay reports it if the shard is still assigned.
            gives_way = failure.verdict is Verdict.STOP and isinstance(error, FencedError)
            (self._log.info if gives_way else self._log.warning)(
                "failed", during=type(effect).__name__, verdict=failure.verdict.name,
                code=error.code, error=error.what,
            )  # fmt: skip
            self._alarm_if_fenced_often(failure)
            self._note_failure(error.detached())
        self._observer.failed(self._shard, failure, in_transaction=isinstance(effect, Publish))

    def _reclassified(self, failure: Failed) -> Failed:
        """Decide about the errors that mean a wrong set-up at the start, and an outage later."""
        error, running_s = failure.error, (self._clock_ms() - self._began_ms) / 1000
        if is_acl_missing_at_start(error, running_s, has_worked=self.rows > 0):
            return Failed(Verdict.STOP, error)
        outage = self._outages.as_outage(error, lambda: self._machine.cursor is not None)
        if outage is None:
            return failure
        if self._failing_since_ms is None:
            self._failing_since_ms = self._clock_ms()
        is_late = self._clock_ms() - self._failing_since_ms > self._outages.limit_ms
        return Failed(Verdict.STOP if is_late else Verdict.RETRY, outage)

    def _commit_of(
        self, effect: Publish[OutboundRecord], outcome: Published, took_ms: float
    ) -> CommitReport:
        accumulator = self._machine.accumulator
        return CommitReport(
            effect.cursor,
            outcome.cursor,
            effect.batch.steps[: outcome.steps],
            took_ms,
            duplicates=accumulator.duplicates_dropped - self._reported_duplicates,
            dead_letters=accumulator.parking_counts.parked - self._reported_parking_counts.parked,
            parked=accumulator.parked,
            # A released event can be late.
            may_be_late=bool(accumulator.late or accumulator.parking_counts.released),
        )

    def _note_failure(self, error: BridgeError) -> None:
        self._has_read_rows = False
        self.report = replace(self.report, error=error)

    def _note_success(self) -> None:
        """Record that the shard works: rows were committed, or a poll found none."""
        self._failing_since_ms = None
        if self._reported_stall is not None:
            return
        if (outage := self._reader.registry_outage) is not None:
            self.report = replace(_WORKING, error=outage)
            return
        if self.report.error is not None:
            self._log.info("recovered")
        self.report = _WORKING

    def _note_attachment(self, attached: bool) -> None:
        if attached:
            self.detached_at_ms = None
        elif self.detached_at_ms is None:
            self.detached_at_ms = self._clock_ms()

    def _report_switch_over(self, timeline: int) -> None:
        before, self._timeline = self._timeline, timeline
        are_both_known = before is not None and NO_TIMELINE not in (before, timeline)
        if are_both_known and before != timeline:
            self._log.info("database_switched_over", old_timeline=before, timeline=timeline)
            self._observer.switched_over(self._shard)

    def _report_dropped(self) -> None:
        accumulator = self._machine.accumulator
        dropped, late = accumulator.duplicates_dropped, accumulator.late
        if (dropped, late) != (self._reported_duplicates, self._reported_late):
            self._log.warning("rows_out_of_the_ordinary", duplicates_dropped=dropped, late=late)
            self._reported_duplicates, self._reported_late = dropped, late

    def _report_left_out(self, page: PageRead[OutboundRecord]) -> None:
        if page.missing:
            report_loss(self._log.error, LossCause.BACKFILL, rows=page.missing)
            self._observer.rows_missing(self._shard, page.missing)
        if keys := [*page.repeated, *self._machine.accumulator.take_repeated()]:
            report_loss(self._log.warning, LossCause.REPEATED_KEY, **_key_fields(keys))

    def _note_loss(self, cause: LossCause) -> None:
        """Queue the note of a loss that any of the shard's threads reports."""
        cursor = self._machine.cursor
        if cause is LossCause.REPEATED_KEY and cursor and cursor.resharding:
            return  # a re-anchor reads parked rows again
        self._publisher.losses.add(cause, self._runtime.wall_ms())

    def _report_stall(self) -> None:
        stalled = self._machine.stats.stalled
        if stalled != self._reported_stall:
            self._reported_stall = stalled
            if stalled is None:
                self._log.info("journal_read_again")
            else:
                self._log.error("journal_stalled", why=stalled)
                hint = "end the open transactions that `bridge status` names"
                self._note_failure(UnavailableError(stalled, hint, code="journal-stalled"))

    def _report_parked(self) -> None:
        accumulator = self._machine.accumulator
        before, now = self._reported_parking_counts, accumulator.parking_counts
        if now != before:
            self._reported_parking_counts, waiting = now, len(accumulator.parked)
            log = self._log.warning if now.parked > before.parked else self._log.info
            log("parked", events=now.parked, releases=now.released, entities_waiting=waiting)

    def _alarm_if_fenced_often(self, failure: Failed) -> None:
        if failure.verdict is not Verdict.FENCED:
            return
        now_ms = self._clock_ms()
        self._fenced_ms.append(now_ms)
        if len(self._fenced_ms) == FENCED_ALARM and now_ms - self._fenced_ms[0] <= MINUTE_MS:
            self._log.error("fenced_repeatedly", times=FENCED_ALARM, within_s=MINUTE_MS // 1000)


def _is_unbounded(effect: ReaderEffect) -> bool:
    """Return whether no time limit fits: loading heads, a backfill sort, a binlog transaction."""
    if isinstance(effect, ReadPage):
        return isinstance(effect.position, BackfillPosition | BinlogPosition)
    return isinstance(effect, AttachJournal)


def _key_fields(keys: Sequence[RowKey]) -> dict[str, object]:
    first = [f"{shortened(pid)}/{number}" for pid, number in keys[:_LOGGED_KEYS]]
    return {"rows": len(keys), "first": first}
