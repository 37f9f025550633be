"""The relay's state machine for one shard: outcomes in, the next effect out, no I/O.

`TRANSITIONS` lists every change of phase.

Two threads perform the effects. The *reader* reads and encodes, one effect at a time; in a backlog
even during a transaction (`RelayMachine.prefetch`). The *publisher* commits one transaction after
another. A publisher failure drops everything that was read, because the cursor in memory is valid
only for the producer under which it was read or committed.
"""

from collections.abc import Collection, Mapping
from dataclasses import replace
from enum import Enum, auto

from bridge.core.model.cursor import Cursor, JournalIdentity, TopicIdentity
from bridge.core.model.positions import Position, WatermarkPosition
from bridge.core.model.restore_digests import is_witnessed
from bridge.core.plurals import count_of
from bridge.core.relay.accumulator import Accumulator
from bridge.core.relay.batching import Batch, BatchStep
from bridge.core.relay.effects import (
    Attached,
    AttachJournal,
    CheckTopics,
    ConfirmFencing,
    CursorRead,
    Effect,
    Failed,
    IllegalOutcomeError,
    Opened,
    OpenPublisher,
    Outcome,
    PageRead,
    ParkedRead,
    Publish,
    Published,
    ReadCursor,
    ReaderEffect,
    ReadPage,
    ReadParked,
    RenewWitness,
    Stop,
    Superseded,
    TopicsMatch,
    TopicsPending,
    Verdict,
    WaitUntil,
    WitnessRenewed,
)
from bridge.core.relay.parked_entities import ParkingEncoder, ReleaseQueue
from bridge.core.relay.resharding import unfinished
from bridge.core.relay.settings import RelaySettings, RelayStats
from bridge.core.relay.timers import Timers
from bridge.errors import BridgeError, FencedError, OperatorError

__all__ = [
    "TRANSITIONS",
    "IllegalTransitionError",
    "Phase",
    "PhaseEvent",
    "RelayMachine",
    "RelaySettings",
    "RelayStats",
    "next_phase",
]


_READER_WAIT_MS = 1_000.0  # the longest single wait for the reader; its outcome ends the wait
_LAST_WITNESS_MS = 1_000.0  # how long a requested stop waits for the database


class Phase(Enum):
    """The states of the machine, with the effect that each one requests."""

    OPENING = auto()  # OpenPublisher: fence earlier producers
    LOADING_CURSOR = auto()  # ReadCursor: recover transactions, read the committed state
    ATTACHING = auto()  # AttachJournal: check that the database matches the cursor
    CHECKING_TOPICS = auto()  # CheckTopics: check that the topics match the cursor
    CLAIMING = auto()  # Publish: commit a cursor that names this relay as the owner
    RUNNING = auto()  # ReadPage and Publish; also ReadParked, CheckTopics, RenewWitness
    CHECKING_FENCE = auto()  # ConfirmFencing: has another relay taken over?
    STOPPED = auto()  # Stop


class PhaseEvent(Enum):
    """The causes of a transition."""

    DONE = auto()  # the phase's effect succeeded
    REATTACHED = auto()  # attached again under a producer that has already claimed the shard
    JOURNAL_FAILED = auto()  # the producer and its cursor stay valid
    PRODUCER_FAILED = auto()  # the outcome of its last transaction may be unknown
    BATCH_LIMIT_LOWERED = auto()  # a topic needs a producer with smaller batches
    MAYBE_FENCED = auto()  # fenced, or a fatal error that a takeover would explain
    STOP = auto()  # a stop request, caught up, taken over, or a fatal error


# A failed read of the cursor, topic check or fence check with `Verdict.RETRY` is repeated without
# a transition.
TRANSITIONS: Mapping[Phase, Mapping[PhaseEvent, Phase]] = {
    Phase.OPENING: {
        PhaseEvent.DONE: Phase.LOADING_CURSOR,
        PhaseEvent.PRODUCER_FAILED: Phase.OPENING,
        PhaseEvent.MAYBE_FENCED: Phase.CHECKING_FENCE,
        PhaseEvent.STOP: Phase.STOPPED,
    },
    Phase.LOADING_CURSOR: {
        PhaseEvent.DONE: Phase.ATTACHING,
        PhaseEvent.PRODUCER_FAILED: Phase.OPENING,
        PhaseEvent.MAYBE_FENCED: Phase.CHECKING_FENCE,
        PhaseEvent.STOP: Phase.STOPPED,
    },
    Phase.ATTACHING: {
        PhaseEvent.DONE: Phase.CHECKING_TOPICS,
        PhaseEvent.REATTACHED: Phase.RUNNING,
        PhaseEvent.JOURNAL_FAILED: Phase.ATTACHING,
        PhaseEvent.MAYBE_FENCED: Phase.CHECKING_FENCE,
        PhaseEvent.STOP: Phase.STOPPED,
    },
    Phase.CHECKING_TOPICS: {
        PhaseEvent.DONE: Phase.CLAIMING,
        PhaseEvent.PRODUCER_FAILED: Phase.OPENING,
        PhaseEvent.MAYBE_FENCED: Phase.CHECKING_FENCE,
        PhaseEvent.STOP: Phase.STOPPED,
    },
    Phase.CLAIMING: {
        PhaseEvent.DONE: Phase.RUNNING,
        PhaseEvent.PRODUCER_FAILED: Phase.OPENING,
        PhaseEvent.MAYBE_FENCED: Phase.CHECKING_FENCE,
        PhaseEvent.STOP: Phase.STOPPED,
    },
    Phase.RUNNING: {
        PhaseEvent.DONE: Phase.RUNNING,
        PhaseEvent.JOURNAL_FAILED: Phase.ATTACHING,
        PhaseEvent.PRODUCER_FAILED: Phase.OPENING,
        PhaseEvent.BATCH_LIMIT_LOWERED: Phase.OPENING,
        PhaseEvent.MAYBE_FENCED: Phase.CHECKING_FENCE,
        PhaseEvent.STOP: Phase.STOPPED,
    },
    Phase.CHECKING_FENCE: {
        PhaseEvent.DONE: Phase.OPENING,  # no rival: a transaction time-out also fences
        PhaseEvent.PRODUCER_FAILED: Phase.OPENING,
        PhaseEvent.MAYBE_FENCED: Phase.CHECKING_FENCE,
        PhaseEvent.STOP: Phase.STOPPED,
    },
    Phase.STOPPED: {
        PhaseEvent.STOP: Phase.STOPPED,
    },
}


class IllegalTransitionError(Exception):
    """`TRANSITIONS` has no entry for an event in the current phase, which is a bug."""


def next_phase(phase: Phase, event: PhaseEvent) -> Phase:
    """Return the phase after `event`; raise `IllegalTransitionError` if there is none."""
    if event not in TRANSITIONS[phase]:
        raise IllegalTransitionError(f"{event.name} is not allowed in phase {phase.name}")
    return TRANSITIONS[phase][event]


class RelayMachine[R]:
    """The state machine of one shard of one journal.

    Args:
        encoder: builds the records of late, parked and released rows.
        batch_bytes: the first producer's limit for a record batch.

    Attributes:
        must_commit: set by the driver while records or a clean-up wait for a transaction. The next
            poll then leads to one, even without rows.
    """

    def __init__(
        self, settings: RelaySettings, encoder: ParkingEncoder[R], batch_bytes: int, now_ms: float
    ) -> None:
        self._settings = settings
        self._encoder = encoder
        self.accumulator: Accumulator[R] = Accumulator(settings, encoder)
        self._timers = Timers(settings, now_ms)
        self._releases = ReleaseQueue()
        self._phase = Phase.OPENING
        self.stats = RelayStats()
        self.must_commit = False
        self.cursor: Cursor | None = None
        self._committed_identity: JournalIdentity | None = None
        self._renewed_identity: JournalIdentity | None = None
        self._later_witness: str | None = None
        self._sibling: Cursor | None = None
        self._batch_bytes = batch_bytes
        self._topics: dict[str, TopicIdentity] = {}
        self._known_owners: tuple[str, ...] = (settings.owner,)
        self._generation = 0
        self._reading: ReaderEffect | None = None
        self._performing: Effect[R] | None = None
        self._deferred_failure: Failed | None = None
        self._read_position: Position | None = None
        self._drained = self._can_wait = False
        self._opened_bytes = batch_bytes
        self._claimed = self._owned = False
        self._witness_uncommitted = self._published_since_renewal = False
        self._passed_since_renewal = False
        self._blocked: str | None = None
        self._error_unless_fenced: BridgeError | None = None
        self._exit_error: BridgeError | None = None
        self._failures = 0
        self._stop_by_ms: float | None = None
        self._deadline_ms: float | None = now_ms + settings.start_limit_ms
        self._retry_at_ms = self._committed_at_ms = now_ms

    @property
    def phase(self) -> Phase:
        """The current phase; only `_move` changes it."""
        return self._phase

    def _move(self, event: PhaseEvent) -> None:
        self._phase = next_phase(self._phase, event)

    def _stop_with(self, error: BridgeError | None) -> None:
        self._move(PhaseEvent.STOP)
        self._exit_error = error

    def _restart(self, event: PhaseEvent) -> None:
        """Move, and drop everything uncommitted, including the reader's outcome in flight."""
        self._move(event)
        self._generation += 1
        self._reading = None
        self._timers.forget_pending_check()
        self.accumulator.reset()
        self._releases.forget_answers()
        self._read_position = None
        if self.cursor is not None and self._committed_identity is not None:
            # A new primary has to hold only what was committed, not what was read or written since.
            self.cursor = replace(self.cursor, identity=self._committed_identity)

    # --- effects ---------------------------------------------------------------------------

    def stop(self, now_ms: float) -> None:
        """Publish no more rows, and stop after a last witness, if that is needed and comes soon.

        No transaction is open between effects; uncommitted rows are read again.
        """
        if self._stop_by_ms is None:
            self._stop_by_ms = now_ms + _LAST_WITNESS_MS
        if self.phase is not Phase.RUNNING:
            self._move(PhaseEvent.STOP)

    def next_effect(self, now_ms: float) -> Effect[R]:
        """Return the next effect. The driver only starts a reader effect, and completes any other.

        Raises:
            IllegalOutcomeError: the outcome of the previous publisher effect was not reported.
        """
        if self.phase is Phase.STOPPED:
            return Stop(self._exit_error)
        if self._performing is not None:
            raise IllegalOutcomeError(f"no outcome was reported for {self._performing}")
        effect = self._choose(now_ms)
        if effect is not self._reading and not isinstance(effect, WaitUntil | Stop):
            self._performing = effect
        return effect

    def prefetch(self, now_ms: float) -> ReaderEffect | None:
        """Return the next effect for an idle reader, if any; may be called during a transaction."""
        is_stopping = self._stop_by_ms is not None
        if self.phase is not Phase.RUNNING or self._reading is not None or is_stopping:
            return None
        effect = self._reader_work(now_ms)
        return None if effect is None else self._begin(effect)

    def log_wait_ms(self, now_ms: float) -> float:
        """Return how long the reader may wait for a row; at 0, a wait in progress must end."""
        is_running = self.phase is Phase.RUNNING and self._stop_by_ms is None
        if not (is_running and self._can_wait) or self._must_end() or self._is_idle(now_ms):
            return 0.0
        releasing = self._releases.first(self.accumulator.parked) is not None
        return 0.0 if releasing else self._timers.log_wait_ms(now_ms)

    def _choose(self, now_ms: float) -> Effect[R]:
        if self._stop_by_ms is not None:
            return self._stopping(now_ms, self._stop_by_ms)
        if now_ms < self._retry_at_ms:
            return WaitUntil(self._retry_at_ms)
        if self.phase is Phase.RUNNING:
            return self._running(now_ms)
        return WaitUntil(now_ms + _READER_WAIT_MS) if self._reading else self._startup_effect()

    def _startup_effect(self) -> Effect[R]:
        match self.phase:
            case Phase.OPENING:
                return OpenPublisher(self._batch_bytes)
            case Phase.LOADING_CURSOR:
                return ReadCursor()
            case Phase.ATTACHING:
                known = (self.cursor, self._sibling, self._later_witness)
                return self._begin(AttachJournal(self._generation, *known))
            case Phase.CHECKING_TOPICS:
                cursor = self._held_cursor()
                fresh = cursor.committed_at_ms == 0 and self._sibling is None
                return self._begin(CheckTopics(self._generation, cursor.topics, fresh))
            case Phase.CLAIMING:
                cursor = self._held_cursor()
                return Publish(Batch((BatchStep(None, cursor.position, None),)), cursor)
            case _:
                refused = self.cursor if self._error_unless_fenced and not self._owned else None
                return ConfirmFencing(self._known_owners, refused.identity if refused else None)

    def _running(self, now_ms: float) -> Effect[R]:
        effect: Effect[R] | None = self._publish() if self._drained else None
        if effect := effect or self.prefetch(now_ms) or self._publish():
            return effect
        if self._reopen:
            self._restart(PhaseEvent.BATCH_LIMIT_LOWERED)
            return self._startup_effect()
        if self._has_read_enough():
            if not self._must_end() and (effect := self._last_witness(now_ms)):
                return effect
            self._stop_with(self.accumulator.halt or self._not_caught_up())
            return Stop(self._exit_error)
        return WaitUntil(now_ms + _READER_WAIT_MS if self._reading else self._timers.wake_at_ms)

    def _publish(self) -> Publish[R] | None:
        if (batch := self.accumulator.take()) is None:
            return None
        return Publish(batch, replace(self._held_cursor(), topics=tuple(self._topics.values())))

    def _stopping(self, now_ms: float, limit_ms: float) -> Effect[R]:
        is_healthy = self.phase is Phase.RUNNING and not self._failures and not self._must_end()
        if is_healthy and now_ms < limit_ms and (effect := self._last_witness(now_ms)):
            return WaitUntil(limit_ms) if isinstance(effect, WaitUntil) else effect
        self._move(PhaseEvent.STOP)
        return Stop(None)

    def _last_witness(self, now_ms: float) -> Effect[R] | None:
        """Return the next step towards a committed witness that covers the run's last events.

        Otherwise their digests would stand until the next run, which would take a redaction in
        between for a restore.
        """
        cursor = self._held_cursor()
        if isinstance(self._reading, RenewWitness):
            return WaitUntil(now_ms + _READER_WAIT_MS)
        if self._witness_uncommitted:
            return Publish(Batch((BatchStep(None, cursor.position, None),)), cursor)
        if not self._published_since_renewal or is_witnessed(cursor):
            return None
        if self._reading is not None:
            return WaitUntil(now_ms + _READER_WAIT_MS)
        return self._begin(RenewWitness(self._generation, cursor.identity))

    def _reader_work(self, now_ms: float) -> ReaderEffect | None:
        cursor = self._held_cursor()
        topics = tuple(self._topics.values())
        if (effect := self._timers.due(now_ms, self._generation, cursor, topics)) is not None:
            return effect
        if self._must_end() or self.accumulator.full:
            return None
        reads = not self._is_caught_up() and now_ms >= self._timers.poll_at_ms
        if request := self._releases.next(self.accumulator.parked, page_due=reads):
            entity = self.accumulator.parked[request.key]
            uncommitted = self.accumulator.uncommitted(entity.persistence_id)
            return ReadParked(self._generation, entity, request, uncommitted)
        # Reading ahead only helps a backlog. At the journal's end, the rows that arrive during a
        # transaction would miss that page, and with it the next transaction.
        if not reads or (self._drained and self._performing is not None):
            return None
        position = self._read_position or cursor.position
        parked, wait_ms = self.accumulator.parked_ids, self.log_wait_ms(now_ms)
        return ReadPage(self._generation, position, self._is_idle(now_ms), parked, wait_ms)

    def _has_read_enough(self) -> bool:
        releasing = self._releases.first(self.accumulator.parked) is not None
        return self._must_end() or (self._is_caught_up() and not releasing)

    def _not_caught_up(self) -> OperatorError | None:
        if self._blocked is None:
            return None
        return OperatorError(
            f"journal {self._settings.journal}: {self._blocked}",
            "everything else is published; the log names each one as `entity_waits_for_good`",
            code="event-order",
        )

    def _is_caught_up(self) -> bool:
        return self._drained and self._settings.until_caught_up and not self.must_commit

    def _must_end(self) -> bool:
        return self._reopen or self.accumulator.halt is not None

    @property
    def _reopen(self) -> bool:
        """Whether the producer's batches are too large for some topic."""
        return self._batch_bytes < self._opened_bytes

    def _is_idle(self, now_ms: float) -> bool:
        """Return whether to commit a cursor even without rows."""
        is_due = now_ms - self._committed_at_ms >= self._settings.idle_commit_ms
        return self._witness_uncommitted or self.must_commit or is_due

    def _begin(self, effect: ReaderEffect) -> ReaderEffect:
        if isinstance(effect, CheckTopics):
            self._timers.checking_topics(self.cursor)
        self._reading = effect
        return effect

    def _held_cursor(self) -> Cursor:
        if self.cursor is None:
            raise IllegalOutcomeError(f"no cursor in {self.phase}")
        return self.cursor

    # --- outcomes ---------------------------------------------------------------------------

    def receive(self, effect: Effect[R], outcome: Outcome[R], now_ms: float) -> None:
        """Process the outcome of an effect.

        Raises:
            IllegalOutcomeError: the outcome was not expected; the state is unchanged.
        """
        if isinstance(effect, WaitUntil | Stop) or self.phase is Phase.STOPPED:
            return
        if getattr(effect, "generation", self._generation) != self._generation:
            return  # requested before the last restart
        if effect is not self._performing and effect is not self._reading:
            raise IllegalOutcomeError(f"{outcome} of {effect}, which is not in progress")
        if effect is self._reading and self._performing is not None and isinstance(outcome, Failed):
            # The failure may cause a restart, so wait for the outcome of the transaction first.
            self._deferred_failure = outcome
            return
        self._dispatch(effect, outcome, now_ms)
        if effect is not self._performing:
            self._reading = None
            return
        failure, self._deferred_failure, self._performing = self._deferred_failure, None, None
        if failure and self._reading:
            self.receive(self._reading, failure, now_ms)

    def _dispatch(self, effect: Effect[R], outcome: Outcome[R], now_ms: float) -> None:
        match effect, outcome:
            case _, Failed():
                self._failed(effect, outcome, now_ms)
            case OpenPublisher(), Opened():
                self._opened_bytes = effect.batch_bytes
                self._move(PhaseEvent.DONE)
            case ReadCursor(), CursorRead():
                self._cursor_read(outcome)
            case AttachJournal(), Attached():
                self._attached(outcome, now_ms)
            case CheckTopics(), TopicsMatch():
                self._topics_match(outcome, now_ms)
            case CheckTopics(may_defer=True), TopicsPending():
                self._timers.topics_pending(now_ms)
            case ReadPage(), PageRead():
                self._page_read(effect, outcome, now_ms)
            case ReadParked(), ParkedRead():
                self._parked_read(effect, outcome)
            case RenewWitness(), WitnessRenewed():
                self._witness_renewed(outcome, now_ms)
            case Publish(), Published():
                self._published(effect, outcome, now_ms)
            case ConfirmFencing(), Superseded():
                self._superseded(outcome, now_ms)
            case _:
                raise IllegalOutcomeError(f"{outcome} is not an outcome of {effect}")

    def _cursor_read(self, outcome: CursorRead) -> None:
        found = outcome.cursor
        known_owners = self._known_owners if self._owned else None
        if (error := _startup_error(self._settings, outcome, known_owners)) is not None:
            self._stop_with(error)
            return
        self.cursor, self._sibling = found, outcome.sibling
        self._later_witness = outcome.later_witness
        self._committed_identity = found.identity if found else None
        self.accumulator.load(outcome.parked, outcome.lost)
        if found and not self._owned:
            self._known_owners = (self._settings.owner, found.owner)
        self._topics = {topic.name: topic for topic in found.topics} if found else {}
        self._claimed = False
        self._move(PhaseEvent.DONE)

    def _attached(self, outcome: Attached, now_ms: float) -> None:
        begun = _start_position(self._settings, outcome, self._sibling)
        if isinstance(begun, BridgeError):
            self._stop_with(begun)
            return
        if self._claimed and begun.identity != self._committed_identity:  # after a switch-over
            self._renewed_identity, self._witness_uncommitted = begun.identity, True
        # A witness that was written but not committed must be adopted before further rows are read.
        is_current = self._owned and self._renewed_identity in (None, begun.identity)
        self._timers.attached(now_ms, resumed=self.cursor is not None and not is_current)
        self.cursor = _cursor_to_claim(self._settings, self.cursor, begun)
        self._read_position = begun.position
        self._drained = self._can_wait = False
        self.accumulator.reset(begun.position, begun.recent)
        self._move(PhaseEvent.REATTACHED if self._claimed else PhaseEvent.DONE)

    def _topics_match(self, outcome: TopicsMatch, now_ms: float) -> None:
        self._timers.topics_match(now_ms)
        for request in self._releases.listed(outcome.requests, self.accumulator.parked):
            self.accumulator.answer(request)
            self._releases.answered(request)
        if self.phase is Phase.CHECKING_TOPICS:
            self._move(PhaseEvent.DONE)

    def _witness_renewed(self, outcome: WitnessRenewed, now_ms: float) -> None:
        # Until a committed cursor names it, only digests protect the last events.
        self._witness_uncommitted |= not is_witnessed(self._held_cursor())
        self._witness_uncommitted |= self._passed_since_renewal
        self._passed_since_renewal = False
        self.cursor = replace(self._held_cursor(), identity=outcome.identity)
        self._renewed_identity, self._published_since_renewal = outcome.identity, False
        self._timers.witness_renewed(now_ms)

    def _page_read(self, effect: ReadPage, page: PageRead[R], now_ms: float) -> None:
        if self._needs_smaller_batches(page):
            return
        self._read_position, self._drained = page.end, page.drained and not page.pending
        self._blocked, self._can_wait = page.blocked, page.can_wait
        self.stats.stalled = page.stalled
        if page.rows or page.passed or page.heads:
            self._timers.rows_read()
            self._note_log(page)
            self.accumulator.accept(page)
            self._use_topics(page)
        elif page.can_wait and effect.wait_ms:
            self._timers.rows_read()
        elif page.drained or page.stalled or page.rests:
            self._timers.nothing_read(now_ms)
        overdue = now_ms - self._committed_at_ms >= self._settings.pass_commit_ms
        # Lag, clean-up and `uninstall` go by the slowest cursor, so a run that ends leaves none
        # behind. A resharding commits its end anyway.
        ends = self._settings.until_caught_up and self._settings.resharding is None
        skipped_only = page.passed and not page.rows and (overdue or ends)
        if self.accumulator.needs_cursor_move(page, settle=effect.settle) or skipped_only:
            self._note_log(page)
            self.accumulator.move_cursor(page.end)

    def _note_log(self, page: PageRead[R]) -> None:
        """Make the next cursors name a log position that includes the page."""
        cursor = self._held_cursor()
        if cursor.identity.log != page.log:
            self.cursor = replace(cursor, identity=replace(cursor.identity, log=page.log))

    def _parked_read(self, effect: ReadParked, read: ParkedRead[R]) -> None:
        if self._needs_smaller_batches(read):
            return
        if self.accumulator.release(effect.request, read):
            self._releases.answered(effect.request)
        self._use_topics(read)

    def _needs_smaller_batches(self, read: PageRead[R] | ParkedRead[R]) -> bool:
        """Lower the batch limit to the topics' limit, which even small records would exceed."""
        if read.batch_bytes >= self._opened_bytes:
            return False
        self._batch_bytes = min(self._batch_bytes, read.batch_bytes)
        return True

    def _use_topics(self, read: PageRead[R] | ParkedRead[R]) -> None:
        internal = self._encoder.topics() if self.accumulator.parked else ()
        for topic in (*read.topics, *internal):
            self._topics.setdefault(topic.name, topic)

    def _published(self, effect: Publish[R], outcome: Published, now_ms: float) -> None:
        if not 0 < outcome.steps <= len(effect.batch.steps):
            raise IllegalOutcomeError(f"{outcome.steps} steps of {len(effect.batch.steps)}")
        committed = effect.batch.steps[: outcome.steps]
        self.accumulator.committed(committed, throttled=outcome.throttled)
        self.accumulator.put_back(effect.batch.steps[outcome.steps :])
        identity = self._held_cursor().identity  # the witness may have been renewed meanwhile
        self.cursor = replace(outcome.cursor, identity=identity)
        self._committed_identity = outcome.cursor.identity
        rows = outcome.cursor.rows - effect.cursor.rows
        self.stats.committed(rows)
        self.stats.without_topic += sum(step.without_topic for step in committed)
        self._published_since_renewal |= rows > 0
        passed = not rows and self._passes_other_writes(effect.cursor, outcome.cursor)
        self._passed_since_renewal |= passed
        if rows or passed:
            self._timers.advanced(effect.cursor.identity, identity)
        self._committed_at_ms = now_ms
        self._witness_uncommitted = outcome.cursor.identity != identity
        if self._claimed:  # the claim itself succeeds even if a tag topic rejects writes
            self._failures = 0
        self._deadline_ms = None
        self._claimed = self._owned = True
        self._sibling = self._later_witness = None  # the shard has its own cursor now
        self._known_owners = (self._settings.owner,)
        self._move(PhaseEvent.DONE)

    def _passes_other_writes(self, before: Cursor, after: Cursor) -> bool:
        """Return whether a commit without rows needs a new witness.

        A restored database gives the passed positions to new rows, unless they are times. The
        commit of a witness passes that witness's own write, which must not call for the next.
        """
        is_exempt = self._witness_uncommitted or isinstance(after.position, WatermarkPosition)
        return after.position != before.position and not is_exempt

    def _superseded(self, outcome: Superseded, now_ms: float) -> None:
        if outcome.by:
            self._stop_with(_takeover_error(self._settings, outcome.by))
        elif self._error_unless_fenced is not None:
            self._stop_with(self._error_unless_fenced)
        else:
            self._pause(now_ms)
            self._restart(PhaseEvent.DONE)

    # --- failures --------------------------------------------------------------------------

    def _failed(self, effect: Effect[R], outcome: Failed, now_ms: float) -> None:
        if self._deadline_ms is not None and self._extends_start(outcome.error):
            self._deadline_ms = now_ms + self._settings.start_limit_ms
        self.stats.failures += 1
        self.stats.last_error = outcome.error
        late = self._deadline_ms is not None and now_ms >= self._deadline_ms
        stop, error = outcome.verdict is Verdict.STOP, outcome.error
        if isinstance(effect, CheckTopics) and isinstance(error, OperatorError):
            error = self._timers.with_unchecked_range(error, self.cursor)
        of_reader = isinstance(effect, ReaderEffect)
        if stop and of_reader and (self._owned or isinstance(error, OperatorError)):
            # A successor's witness looks like a restored database, its records like a lost cursor.
            self._error_unless_fenced = error
            self._restart(PhaseEvent.MAYBE_FENCED)
            return
        if stop or (late and outcome.verdict is not Verdict.FENCED):
            self._stop_with(error)
            return
        self._pause(now_ms)
        if outcome.throttled:
            self.accumulator.fit_quota()
        if outcome.verdict is not Verdict.RETRY:
            # A stale cursor may have caused that error; if not, it will recur.
            self._error_unless_fenced = None
        if outcome.verdict is Verdict.FENCED:
            self.stats.fenced += 1
            self._restart(PhaseEvent.MAYBE_FENCED)
        elif isinstance(effect, ReadPage | ReadParked | RenewWitness | AttachJournal):
            self._restart(PhaseEvent.JOURNAL_FAILED)
        elif isinstance(effect, OpenPublisher | Publish) or outcome.verdict is Verdict.NEW_PRODUCER:
            self._restart(PhaseEvent.PRODUCER_FAILED)

    def _extends_start(self, error: BridgeError) -> bool:
        """Return whether the brokers work, and recovery waits for a transaction or has ended one.

        A run that is to end does not wait for the same one for ever.
        """
        before = self.stats.last_error
        is_new = before is None or before.what != error.what
        waits = is_new or not self._settings.until_caught_up
        return error.code == "kafka-open-transaction" and waits

    def _pause(self, now_ms: float) -> None:
        self._failures += 1
        self._retry_at_ms = now_ms + self._settings.retry.delay_ms(self._failures)


def _start_position(
    settings: RelaySettings, attached: Attached, sibling: Cursor | None
) -> Attached | OperatorError:
    """Return where to start: as attached, or at the origin of the journal's other shards.

    With different origins, the rows between them would never be published.

    Args:
        sibling: another shard's cursor, if this shard has none.
    """
    if sibling is None:
        return attached
    here, there = attached.identity, sibling.identity
    if here.system != there.system:  # the reader has checked the timeline against that cursor
        return OperatorError(
            f"journal {settings.journal}: shard {sibling.shard} began on system {there.system}, "
            f"shard {settings.shard} finds system {here.system}",
            "point both at the same database; if it was replaced, run `bridge cursors reanchor`",
            code="database-changed",
        )
    return replace(attached, position=sibling.origin, recent=())


def _startup_error(
    settings: RelaySettings, found: CursorRead, known_owners: Collection[str] | None
) -> BridgeError | None:
    """Return why the relay must not start from the committed state; None if it may.

    Args:
        known_owners: the acceptable cursor owners if this relay has committed before, else None.
    """
    if known_owners is not None and found.cursor and found.cursor.owner not in known_owners:
        return _takeover_error(settings, found.cursor.owner)  # while this relay was cut off
    cursor = found.cursor or found.sibling
    if cursor is None:
        return _cursor_lost(settings, len(found.parked)) if found.parked else None
    change = cursor.resharding
    if change is not None and change != settings.resharding:
        return unfinished(settings.journal, change)
    if cursor.shards == settings.shards:
        return None
    shards = count_of(cursor.shards, "shard")
    return OperatorError(
        f"journal {settings.journal} has {shards}, the configuration says "
        f"relay.shards={settings.shards}",
        f"run `bridge cursors reshard --shards {settings.shards}`, or set "
        f"relay.shards={cursor.shards}",
        code="shards-mismatch",
    )


def _cursor_to_claim(settings: RelaySettings, found: Cursor | None, attached: Attached) -> Cursor:
    """Return the first cursor to commit, which makes this relay the shard's owner.

    Args:
        found: the last committed cursor, if any.
    """
    if found is not None:
        return replace(
            found, owner=settings.owner, identity=attached.identity, routing=settings.routing
        )
    return Cursor(
        app=settings.app,
        journal=settings.journal,
        shard=settings.shard,
        shards=settings.shards,
        owner=settings.owner,
        identity=attached.identity,
        origin=attached.position,
        position=attached.position,
        topics=(),
        rows=0,
        committed_at_ms=0,
        resharding=settings.resharding,
        routing=settings.routing,
    )


def _takeover_error(settings: RelaySettings, rival: str) -> FencedError:
    """Return the error for a shard that another relay has taken over."""
    return FencedError(
        f"journal {settings.journal}: relay {rival} has taken over",
        "leave this one stopped. If no other relay runs for the journal, start it again",
    )


def _cursor_lost(settings: RelaySettings, parked: int) -> OperatorError:
    """Return the error for parked entities without a cursor."""
    entities = count_of(parked, "entity is", "entities are")
    return OperatorError(
        f"journal {settings.journal}: {entities} parked, but there is no cursor",
        "restore the cursor topic, or run `bridge cursors reanchor`, which publishes what the tag "
        "topics lack",
        code="cursor-lost",
    )
