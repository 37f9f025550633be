"""The relay as a state machine: outcomes in, the next effect out, nothing done here.

Two lanes run side by side: the *journal lane* reads and encodes ahead, one effect at a time, also
in the middle of a transaction (`beside`); the *publisher lane* commits one transaction after the
other. A failure of the publisher lane drops everything read for it: the cursor in memory is valid
only for the producer under which it was read or committed.
"""

from dataclasses import replace
from typing import Generic, TypeVar

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.positions import Position
from bridge.core.model.restore_digests import is_witnessed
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
    Verdict,
    WaitUntil,
    WitnessRenewed,
)
from bridge.core.relay.parked_entities import ParkingEncoder
from bridge.core.relay.release_queue import ReleaseQueue
from bridge.core.relay.settings import Phase, RelaySettings, RelayStats
from bridge.core.relay.startup import cursor_to_claim, start_position, startup_error, takeover_error
from bridge.core.relay.timers import RelayTimers
from bridge.errors import BridgeError, OperatorError

__all__ = ["Phase", "RelayMachine", "RelaySettings", "RelayStats"]

R = TypeVar("R")

_LANE_WAIT_MS = 1_000.0  # upper bound of one wait for the journal lane: its outcome ends it


class RelayMachine(Generic[R]):
    """One shard of one journal.

    Args:
        settings: see :class:`RelaySettings`.
        marker: gives the records of late, parked and released rows.
        batch_bytes: most bytes of a record batch to open the first producer with.
        now_ms: the clock at the beginning.
    """

    def __init__(
        self,
        settings: RelaySettings,
        marker: ParkingEncoder[R],
        batch_bytes: int,
        now_ms: float,
    ) -> None:
        self._settings = settings
        self._marker = marker
        self.intake: Accumulator[R] = Accumulator(settings, marker)
        self._upkeep = RelayTimers(settings, now_ms)
        self._releases = ReleaseQueue()
        self.phase = Phase.OPENING
        self.stats = RelayStats()
        self.cursor: Cursor | None = None
        self._sibling: Cursor | None = None
        self._batch_bytes = batch_bytes
        self._topics: dict[str, TopicIdentity] = {}
        self._known_owners: tuple[str, ...] = (settings.owner,)
        self._generation = 0
        self._lane: ReaderEffect | None = None
        self._asked: Effect[R] | None = None
        self._failed_beside: Failed | None = None
        self._read_position: Position | None = None
        self._drained = False
        self._opened_bytes = batch_bytes
        self._claimed = self._owned = False
        self._witness_unnamed = False
        self._blocked: str | None = None
        self._suspect: BridgeError | None = None
        self._end: BridgeError | None = None
        self._failures = 0
        self._deadline_ms: float | None = now_ms + settings.start_limit_ms
        self._retry_at_ms = self._committed_at_ms = now_ms

    # --- what to do next -------------------------------------------------------------------

    def stop(self) -> None:
        """Finish now: no transaction is open between effects, what was only read is read again."""
        self.phase = Phase.STOPPED

    def next_effect(self, now_ms: float) -> Effect[R]:
        """The next thing to do; journal-lane effects are to be begun, all others to be done.

        Raises:
            IllegalOutcomeError: the outcome of the effect to be done was not reported.
        """
        if self.phase is Phase.STOPPED:
            return Stop(self._end)
        if self._asked is not None:
            raise IllegalOutcomeError(f"no outcome was reported of {self._asked}")
        effect = self._choose(now_ms)
        if effect is not self._lane and not isinstance(effect, WaitUntil | Stop):
            self._asked = effect
        return effect

    def beside(self, now_ms: float) -> ReaderEffect | None:
        """The next thing to begin on the journal lane; also while a transaction is published."""
        if self.phase is not Phase.RUNNING or self._lane is not None:
            return None
        effect = self._journal_work(now_ms)
        return None if effect is None else self._begin(effect)

    def _choose(self, now_ms: float) -> Effect[R]:
        if now_ms < self._retry_at_ms:
            return WaitUntil(self._retry_at_ms)
        if self.phase is Phase.RUNNING:
            return self._running(now_ms)
        return WaitUntil(now_ms + _LANE_WAIT_MS) if self._lane else self._approach()

    def _approach(self) -> Effect[R]:
        match self.phase:
            case Phase.OPENING:
                return OpenPublisher(self._batch_bytes)
            case Phase.LOADING_CURSOR:
                return ReadCursor()
            case Phase.ATTACHING:
                return self._begin(AttachJournal(self._generation, self.cursor))
            case Phase.CHECKING_TOPICS:
                cursor = self._held_cursor()
                fresh = cursor.committed_at_ms == 0 and self._sibling is None
                return self._begin(CheckTopics(self._generation, cursor.topics, fresh))
            case Phase.CLAIMING:
                cursor = self._held_cursor()
                return Publish(Batch((BatchStep(None, cursor.position, None),)), cursor)
            case _:
                refused = self.cursor if self._suspect and not self._owned else None
                return ConfirmFencing(self._known_owners, refused.identity if refused else None)

    def _running(self, now_ms: float) -> Effect[R]:
        if (effect := self.beside(now_ms)) is not None:
            return effect
        if (batch := self.intake.take()) is not None:
            topics = tuple(self._topics.values())
            return Publish(batch, replace(self._held_cursor(), topics=topics))
        if self._reopen:
            self._start_over(Phase.OPENING)
            return self._approach()
        if self._has_read_enough():
            self._end, self.phase = self.intake.halt or self._not_caught_up(), Phase.STOPPED
            return Stop(self._end)
        return WaitUntil(self._upkeep.poll_at_ms if self._lane is None else now_ms + _LANE_WAIT_MS)

    def _journal_work(self, now_ms: float) -> ReaderEffect | None:
        cursor = self._held_cursor()
        topics = tuple(self._topics.values())
        if (effect := self._upkeep.due(now_ms, self._generation, cursor, topics)) is not None:
            return effect
        if self._must_end() or self.intake.full:
            return None
        reads = not self._is_caught_up() and now_ms >= self._upkeep.poll_at_ms
        if request := self._releases.next(self.intake.parked, page_due=reads):
            entity = self.intake.parked[request.persistence_id]
            return ReadParked(self._generation, entity, request)
        if not reads:
            return None
        position = self._read_position or cursor.position
        return ReadPage(self._generation, position, self._is_idle(now_ms))

    def _has_read_enough(self) -> bool:
        releasing = self._releases.first(self.intake.parked) is not None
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
        return self._drained and self._settings.until_caught_up

    def _must_end(self) -> bool:
        return self._reopen or self.intake.halt is not None

    @property
    def _reopen(self) -> bool:
        """Whether the producer batches more than some topic takes."""
        return self._batch_bytes < self._opened_bytes

    def _is_idle(self, now_ms: float) -> bool:
        """Whether a cursor is to be committed even if no rows come."""
        return (
            self._witness_unnamed or now_ms - self._committed_at_ms >= self._settings.idle_commit_ms
        )

    def _begin(self, effect: ReaderEffect) -> ReaderEffect:
        if isinstance(effect, CheckTopics):
            self._upkeep.comparing(self.cursor)
        self._lane = effect
        return effect

    def _held_cursor(self) -> Cursor:
        if self.cursor is None:
            raise IllegalOutcomeError(f"no cursor in {self.phase}")
        return self.cursor

    # --- what has happened -----------------------------------------------------------------

    def receive(self, effect: Effect[R], outcome: Outcome[R], now_ms: float) -> None:
        """Take the outcome of an effect.

        Raises:
            IllegalOutcomeError: no such outcome was to be expected; nothing has changed.
        """
        if isinstance(effect, WaitUntil | Stop) or self.phase is Phase.STOPPED:
            return
        if getattr(effect, "generation", self._generation) != self._generation:
            return  # read for a producer that is gone
        if effect is not self._asked and effect is not self._lane:
            raise IllegalOutcomeError(f"{outcome} of {effect}, which nobody waits for")
        if effect is self._lane and self._asked is not None and isinstance(outcome, Failed):
            # It may start everything over: first it has to be known what was committed.
            self._failed_beside = outcome
            return
        self._dispatch(effect, outcome, now_ms)
        if effect is not self._asked:
            self._lane = None
            return
        failure, self._failed_beside, self._asked = self._failed_beside, None, None
        if failure and self._lane:
            self.receive(self._lane, failure, now_ms)

    def _dispatch(self, effect: Effect[R], outcome: Outcome[R], now_ms: float) -> None:
        match effect, outcome:
            case _, Failed():
                self._failed(effect, outcome, now_ms)
            case OpenPublisher(), Opened():
                self._opened_bytes = effect.batch_bytes
                self.phase = Phase.LOADING_CURSOR
            case ReadCursor(), CursorRead():
                self._recalled(outcome)
            case AttachJournal(), Attached():
                self._attached(outcome, now_ms)
            case CheckTopics(), TopicsMatch():
                self._topics_match(outcome, now_ms)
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
                raise IllegalOutcomeError(f"{outcome} is no outcome of {effect}")

    def _recalled(self, outcome: CursorRead) -> None:
        found = outcome.cursor
        known_owners = self._known_owners if self._owned else None
        if (error := startup_error(self._settings, outcome, known_owners)) is not None:
            self._end, self.phase = error, Phase.STOPPED
            return
        self.cursor, self._sibling = found, outcome.sibling
        self.intake.recall(outcome.parked, outcome.lost)
        if found and not self._owned:
            self._known_owners = (self._settings.owner, found.owner)
        self._topics = {topic.name: topic for topic in found.topics} if found else {}
        self._claimed = False
        self.phase = Phase.ATTACHING

    def _attached(self, outcome: Attached, now_ms: float) -> None:
        begun = start_position(self._settings, outcome, self._sibling)
        if isinstance(begun, BridgeError):
            self._end, self.phase = begun, Phase.STOPPED
            return
        self._upkeep.attached(now_ms, resumed=self.cursor is not None and not self._owned)
        self.cursor = cursor_to_claim(self._settings, self.cursor, begun)
        self._read_position = begun.position
        self._drained = False
        self.intake.reset(begun.position, begun.recent)
        self.phase = Phase.RUNNING if self._claimed else Phase.CHECKING_TOPICS

    def _topics_match(self, outcome: TopicsMatch, now_ms: float) -> None:
        self._upkeep.topics_match(now_ms)
        for request in self._releases.listed(outcome.requests, self.intake.parked):
            self.intake.answer(request)
            self._releases.answered(request)
        if self.phase is Phase.CHECKING_TOPICS:
            self.phase = Phase.CLAIMING

    def _witness_renewed(self, outcome: WitnessRenewed, now_ms: float) -> None:
        # Until a committed cursor names it, only digests vouch for the last events.
        self._witness_unnamed |= not is_witnessed(self._held_cursor())
        self.cursor = replace(self._held_cursor(), identity=outcome.identity)
        self._upkeep.witness_renewed(now_ms)

    def _page_read(self, effect: ReadPage, page: PageRead[R], now_ms: float) -> None:
        if self._takes_less(page):
            return
        self._read_position, self._drained = page.end, page.drained and not page.pending
        self._blocked = page.blocked
        self.stats.stalled = page.stalled
        if page.rows or page.passed:
            self._upkeep.rows_read()
            self.intake.accept(page)
            self._use_topics(page)
        elif page.drained or page.stalled or page.rests:
            self._upkeep.nothing_read(now_ms)
        late = page.passed and now_ms - self._committed_at_ms >= self._settings.pass_commit_ms
        if self.intake.needs_mark(page, settle=effect.settle) or (late and not page.rows):
            self.intake.mark(page.end)

    def _parked_read(self, effect: ReadParked, read: ParkedRead[R]) -> None:
        if self._takes_less(read):
            return
        if self.intake.release(effect.request, read):
            self._releases.answered(effect.request)
        self._use_topics(read)

    def _takes_less(self, read: PageRead[R] | ParkedRead[R]) -> bool:
        """Whether a topic takes less than the producer may batch: small records would fail too."""
        if read.batch_bytes >= self._opened_bytes:
            return False
        self._batch_bytes = min(self._batch_bytes, read.batch_bytes)
        return True

    def _use_topics(self, read: PageRead[R] | ParkedRead[R]) -> None:
        internal = self._marker.topics() if self.intake.parked else ()
        for topic in (*read.topics, *internal):
            self._topics.setdefault(topic.name, topic)

    def _published(self, effect: Publish[R], outcome: Published, now_ms: float) -> None:
        if not 0 < outcome.steps <= len(effect.batch.steps):
            raise IllegalOutcomeError(f"{outcome.steps} steps of {len(effect.batch.steps)}")
        self.intake.committed(effect.batch.steps[: outcome.steps])
        self.intake.put_back(effect.batch.steps[outcome.steps :])
        identity = self._held_cursor().identity  # the witness may have been renewed meanwhile
        self.cursor = replace(outcome.cursor, identity=identity)
        rows = outcome.cursor.rows - effect.cursor.rows
        self.stats.committed(rows)
        self._upkeep.committed(rows, effect.cursor.identity, identity)
        self._committed_at_ms = now_ms
        self._witness_unnamed = outcome.cursor.identity != identity
        if self._claimed:  # a claim always succeeds where only a tag topic refuses
            self._failures = 0
        self._deadline_ms = None
        self._claimed = self._owned = True
        self._sibling = None  # from now on this shard's own cursor says where to go on
        self._known_owners = (self._settings.owner,)
        self.phase = Phase.RUNNING

    def _superseded(self, outcome: Superseded, now_ms: float) -> None:
        self._end = takeover_error(self._settings, outcome.by) if outcome.by else self._suspect
        if self._end is not None:
            self.phase = Phase.STOPPED
            return
        self._pause(now_ms)  # a broker-side time-out fences too; alone, the relay goes on
        self._start_over(Phase.OPENING)

    # --- failures --------------------------------------------------------------------------

    def _failed(self, effect: Effect[R], outcome: Failed, now_ms: float) -> None:
        self.stats.failures += 1
        self.stats.last_error = outcome.error
        late = self._deadline_ms is not None and now_ms >= self._deadline_ms
        stop, error = outcome.verdict is Verdict.STOP, outcome.error
        if isinstance(effect, CheckTopics) and isinstance(error, OperatorError):
            error = self._upkeep.with_doubtful_range(error, self.cursor)
        beside = isinstance(effect, ReaderEffect)
        if stop and beside and (self._owned or isinstance(error, OperatorError)):
            # A successor's witness looks like a restored database, its records like a lost cursor.
            self._suspect = error
            self._start_over(Phase.CHECKING_FENCE)
            return
        if stop or (late and outcome.verdict is not Verdict.FENCED):
            self._end, self.phase = error, Phase.STOPPED
            return
        self._pause(now_ms)
        if outcome.verdict is not Verdict.RETRY:
            self._suspect = None  # it may have come from a stale cursor; if not, it comes again
        if outcome.verdict is Verdict.FENCED:
            self.stats.fenced += 1
            self._start_over(Phase.CHECKING_FENCE)
        elif isinstance(effect, ReadPage | ReadParked | RenewWitness | AttachJournal):
            self._start_over(Phase.ATTACHING)  # the producer and its cursor stay valid
        elif isinstance(effect, OpenPublisher | Publish) or outcome.verdict is Verdict.NEW_PRODUCER:
            self._start_over(Phase.OPENING)
        # Reading the cursor, comparing topics and judging a fence are simply tried again.

    def _pause(self, now_ms: float) -> None:
        self._failures += 1
        self._retry_at_ms = now_ms + self._settings.retry.delay_ms(self._failures)

    def _start_over(self, phase: Phase) -> None:
        self._generation += 1
        self._lane = None
        self.intake.reset()
        self._releases.forget_answers()
        self._read_position = None
        self.phase = phase
