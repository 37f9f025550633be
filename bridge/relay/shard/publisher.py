"""Performs the state machine's Kafka effects: fencing, reading the cursor and publishing."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.restore_digests import last_events_after
from bridge.core.relay.batching import BatchStep, rows_taken
from bridge.core.relay.effects import (
    ConfirmFencing,
    CursorRead,
    Failed,
    Opened,
    OpenPublisher,
    Outcome,
    Publish,
    Published,
    ReadCursor,
    Superseded,
    Verdict,
)
from bridge.core.relay.missing_markers import TransactionId
from bridge.errors import BridgeError, FencedError, UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.records.headers import Header
from bridge.records.outbound import OutboundRecord
from bridge.records.published_heads import HeadRecords
from bridge.records.transactions import resumed_header
from bridge.relay.shard.loss_notes import LossNotes
from bridge.relay.shard.ports import CursorStore, Ownership, Publisher, StateReaders, failed
from bridge.relay.shard.runtime import Runtime
from bridge.relay.shard.transactions.recovery import TransactionRecovery

__all__ = ["HeadsOutput", "ShardPublisher", "TransactionLimits"]

_FENCE_WAIT_MS = 5_000.0
"""How long a rival may take to commit its first cursor."""

_FENCE_PAUSE_MS = 250.0

_FIRST_SHARD_WAIT_MS = 5_000.0
"""How long a new shard waits for shard 0's first cursor before it reports that, and retries."""

_FIRST_SHARD_PAUSE_MS = 100.0


@dataclass(frozen=True, slots=True)
class TransactionLimits:
    """Bounds the duration of a transaction.

    Attributes:
        max_ms: after this time a transaction is committed with the records sent so far.
        chunk_rows: the rows to produce between two checks of the clock.
    """

    max_ms: float
    chunk_rows: int = 500


@dataclass(frozen=True, slots=True)
class HeadsOutput:
    """The publisher's side of the published heads.

    Attributes:
        loaded_ends: returns, once, the offsets up to which the reader has loaded the heads.
    """

    records: HeadRecords
    loaded_ends: Callable[[], Mapping[PartitionId, int]]


class ShardPublisher:
    """Publishes one transaction at a time.

    Args:
        recovery: recovers the transactions of earlier producers.
        ownership: None without a group; then a rival is detected by its cursors.
        heads: None for orderings that publish no heads.

    Attributes:
        losses: the notes that go into the next transaction.
    """

    def __init__(
        self,
        publisher: Publisher,
        recovery: TransactionRecovery,
        cursors: CursorStore,
        state: StateReaders,
        ownership: Ownership | None,
        limits: TransactionLimits,
        runtime: Runtime,
        heads: HeadsOutput | None = None,
    ) -> None:
        self.publisher = publisher
        self.losses = LossNotes(recovery.scope.parked_partition)
        self._recovery = recovery
        self._resumed: TransactionId | None = None
        self._is_first = False
        self._committed: Cursor | None = None
        self._cursors = cursors
        self._siblings = state.siblings
        self._parked = state.parked
        self._ownership = ownership
        self._limits = limits
        self._runtime = runtime
        self._heads = heads
        self._hurried = False

    def hurry(self) -> None:
        """Commit the current transaction early, with the records sent so far; signal-safe."""
        self._hurried = True

    def perform(
        self,
        effect: OpenPublisher | ReadCursor | Publish[OutboundRecord] | ConfirmFencing,
        prefetch: Callable[[], None],
    ) -> Outcome[OutboundRecord]:
        """Perform one effect.

        Args:
            prefetch: keeps the reader thread busy, and shows progress. It is called periodically
                during recovery and during a transaction, and at least once before the commit.
        """
        self._recovery.scanner.on_progress = partial(self._keep_searching, prefetch)
        match effect:
            case OpenPublisher():
                return self._open(effect)
            case ReadCursor():
                try:
                    read = self._read_cursor()
                except BridgeError as e:
                    read = failed(e)
                return self._unless_failed(read)
            case Publish():
                outcome = self._publish(effect, prefetch)
                if self.publisher.is_throttled():
                    outcome = replace(outcome, throttled=True)
                return self._unless_failed(outcome)
            case ConfirmFencing():
                return self._recovery.confirm_cursor() or self._confirm_fencing(effect)

    def _keep_searching(self, prefetch: Callable[[], None]) -> None:
        prefetch()
        if self._hurried:
            raise UnavailableError("recovery was stopped", "the next start repeats it")

    def _unless_failed(self, outcome: Outcome[OutboundRecord]) -> Outcome[OutboundRecord]:
        """Return the outcome; after a failure, first clear the stale-read guard."""
        if isinstance(outcome, Failed):
            self._recovery.guard.clear()
        return outcome

    def _open(self, effect: OpenPublisher) -> Opened | Failed:
        """Open the producer, checking ownership before and after: a relay may freeze in between."""
        self._recovery.guard.clear()
        if failure := self._not_held() or self._recovery.open(effect.batch_bytes):
            return failure
        return self._not_held() or Opened()

    def _not_held(self) -> Failed | None:
        try:
            held = self._ownership is None or self._ownership.is_held()
        except BridgeError as e:
            return failed(e)
        if held:
            return None
        error = FencedError("the shard is no longer assigned to this relay", "no action is needed")
        return Failed(Verdict.STOP, error)

    def _read_cursor(self) -> CursorRead | Failed:
        recovered = self._recovery.recover()
        if isinstance(recovered, Failed):
            return recovered
        cursor = recovered.cursor
        self._resumed, self._is_first = recovered.resumed, cursor is None
        self._committed = None
        # Cursor and parked entities are consistent: only the producer just opened can change them.
        ledger = self._parked.read()
        self._recovery.guard.note(self._parked.read_ends, state=True)
        parked = tuple(ledger.entities.values())
        if cursor is None and parked:
            # A successor may have just written both. Then the cursor is not lost, and our first
            # commit will be fenced.
            cursor = self._cursors.latest()
        sibling = self._sibling() if cursor is None else None
        lost = {pid: runs[-1][1] for pid, runs in ledger.lost.items()}
        self._recovery.late.lost = lost
        return CursorRead(cursor, parked, sibling, lost, recovered.later_witness)

    def _sibling(self) -> Cursor | None:
        """Return another shard's cursor. Only shard 0 may start without one.

        An empty partition proves nothing, because a deposed leader may have responded, and only the
        partition's own writer can test that. So shard 0 always starts first: once it has confirmed
        that it has no cursor, no shard has one (decision 105).
        """
        number = self._recovery.scope.shard.number
        deadline_ms = self._runtime.clock_ms() + _FIRST_SHARD_WAIT_MS
        while (found := self._siblings.any()) is None and number > 0:
            if self._hurried or self._runtime.clock_ms() >= deadline_ms:
                raise UnavailableError(
                    f"shard {number} has no cursor, and waits for the first cursor of shard 0",
                    "if this lasts, see the log of the relay that runs shard 0",
                    code="kafka-unavailable",
                )
            self._runtime.pause(_FIRST_SHARD_PAUSE_MS)
        return found

    def _publish(
        self, effect: Publish[OutboundRecord], prefetch: Callable[[], None]
    ) -> Published | Failed:
        """Commit the records of a batch, the state that they change, and the cursor after them.

        All are in one transaction, so a crash at any point leaves either all of them or none. The
        next producer then reads the cursor, and neither repeats nor skips a row.
        """
        writer, topics = self._recovery.writer, effect.cursor.topics
        headers = [] if self._resumed is None else [resumed_header(self._resumed)]
        try:
            if failure := self._recovery.ensure_no_open_transaction(topics):
                return failure
            if failure := self._name_new_topics(topics, headers):
                return failure
            steps = self._recovery.late.without_superseded(effect.batch.steps)
            failure = writer.begin()
        except BridgeError as e:
            return failed(e)
        if failure:
            return failure
        sent = self._send_rows(steps, prefetch)
        if isinstance(sent, Failed):
            return sent
        heads = () if self._heads is None else self._heads.records.after(steps[:sent])
        state = [*heads, *self.losses.records(), *self._recovery.confirming_records()]
        if failure := writer.send(state):
            return failure
        taken = rows_taken(steps[:sent])
        cursor = effect.cursor.moved(steps[sent - 1].position, taken, self._runtime.wall_ms())
        cursor = replace(cursor, last_events=last_events_after(effect.cursor, steps[:sent]))
        guard = self._recovery.guard
        guard.note({} if self._heads is None else self._heads.loaded_ends(), state=True)
        try:
            failure = writer.commit(cursor, headers)
            failure = failure or (self._recovery.confirm() if self._is_first else None)
        except BridgeError as e:
            return Failed(Verdict.NEW_PRODUCER, e)
        if failure:
            return failure
        self._is_first, self._committed = False, cursor
        self.losses.committed()
        return Published(sent, cursor)

    def _name_new_topics(
        self, topics: Sequence[TopicIdentity], headers: Sequence[Header]
    ) -> Failed | None:
        """Commit the last cursor again with the topics that it lacks, before their first records.

        Recovery looks for a missing marker only in the topics that a cursor names. Elsewhere the
        transaction would block consumers until the shard's next record there, which may never come.
        """
        if (last := self._committed) is None:
            return None
        named = {topic.name for topic in last.topics}
        added = [topic for topic in topics if topic.name not in named]
        if not added:
            return None
        writer = self._recovery.writer
        naming = replace(last, topics=(*last.topics, *added))
        return writer.begin() or writer.commit(naming, headers)

    def _send_rows(
        self, steps: Sequence[BatchStep[OutboundRecord]], prefetch: Callable[[], None]
    ) -> int | Failed:
        """Send steps until the transaction's time is up; return how many were sent."""
        began_ms = self._runtime.clock_ms()
        sent = 0
        for chunk in _chunks(steps, self._limits.chunk_rows):
            rows = [step.row for step in chunk if step.row is not None]
            if failure := self._recovery.writer.send_rows(rows):
                return failure
            sent += len(chunk)
            prefetch()
            is_time_up = self._runtime.clock_ms() - began_ms >= self._limits.max_ms
            if is_time_up or self._hurried:
                break
        return sent

    def _confirm_fencing(self, effect: ConfirmFencing) -> Superseded | Failed:
        if self._ownership is not None:
            return self._not_held() or Superseded(None)
        deadline_ms = self._runtime.clock_ms() + _FENCE_WAIT_MS
        while True:
            try:
                cursor = self._cursors.latest()
            except BridgeError as e:
                if not isinstance(e, UnavailableError) or self._runtime.clock_ms() >= deadline_ms:
                    # Only a new producer can end a transaction that a dead rival has left hanging.
                    hangs = e.code == "kafka-open-transaction"
                    return Failed(Verdict.NEW_PRODUCER, e) if hangs else failed(e)
                cursor = None
            if cursor is not None and effect.is_superseded_by(cursor):
                return Superseded(cursor.owner)
            if self._runtime.clock_ms() >= deadline_ms:
                return Superseded(None)
            self._runtime.pause(_FENCE_PAUSE_MS)


def _chunks(
    steps: Sequence[BatchStep[OutboundRecord]], rows: int
) -> Iterator[Sequence[BatchStep[OutboundRecord]]]:
    """Cut the steps after each one that brings a chunk to this many rows."""
    start = count = 0
    for end, step in enumerate(steps, start=1):
        count += step.row_count
        if count >= rows or end == len(steps):
            yield steps[start:end]
            start, count = end, 0
