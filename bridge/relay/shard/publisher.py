"""The publisher lane of the relay's machine: one transaction at a time."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import islice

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
from bridge.envelope.cursor_codec import encode_cursor
from bridge.envelope.published_heads import HeadRecords
from bridge.envelope.records import OutboundRecord
from bridge.envelope.transactions import (
    records_with_transaction_header,
    transaction_header,
    with_transaction_header,
)
from bridge.errors import BridgeError, FencedError, UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.relay.shard.ports import (
    CursorStore,
    Ownership,
    ParkedStore,
    Publisher,
    SiblingCursors,
    failed,
)
from bridge.relay.shard.runtime import Runtime
from bridge.relay.shard.transaction_recovery import TransactionRecovery

__all__ = ["ShardPublisher"]

_FENCE_PAUSE_MS = 250.0


class ShardPublisher:
    """Publishes, one transaction at a time.

    Args:
        aftermath: of the producers before this lane's.
        ownership: None where nobody shares out shards: then cursors tell a rival.
        transaction_max_ms: a transaction that takes longer is committed with what it has.
        chunk_steps: steps produced between two looks at the clock.
        fence_wait_ms: how long a rival may take to commit its first cursor.
        heads: makes the records of what is published of each entity, where the cursor does not say.
        recalled_heads: tells, once, up to where the journal has read those records.
    """

    def __init__(
        self,
        publisher: Publisher,
        aftermath: TransactionRecovery,
        cursors: CursorStore,
        siblings: SiblingCursors,
        parked: ParkedStore,
        ownership: Ownership | None,
        transaction_max_ms: float,
        runtime: Runtime,
        fence_wait_ms: float = 5_000.0,
        chunk_steps: int = 500,
        heads: HeadRecords | None = None,
        recalled_heads: Callable[[], Mapping[PartitionId, int]] = dict,
    ) -> None:
        self._recalled_heads = recalled_heads
        self.publisher = publisher
        self._aftermath = aftermath
        self._transaction = TransactionId(0, 0)
        self._is_first = False
        self._cursors = cursors
        self._siblings = siblings
        self._parked = parked
        self._ownership = ownership
        self._transaction_max_ms = transaction_max_ms
        self._runtime = runtime
        self._fence_wait_ms = fence_wait_ms
        self._chunk_steps = chunk_steps
        self._heads = heads
        self._hurried = False

    def hurry(self) -> None:
        """Commit what has been sent of the transaction in progress; safe in a signal handler."""
        self._hurried = True

    def perform(
        self,
        effect: OpenPublisher | ReadCursor | Publish[OutboundRecord] | ConfirmFencing,
        meanwhile: Callable[[], None],
    ) -> Outcome[OutboundRecord]:
        """Carry out one effect of the publisher lane.

        Args:
            meanwhile: called now and then during a transaction, at the latest before its commit:
                keeps the journal lane busy.
        """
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
                return self._unless_failed(self._publish(effect, meanwhile))
            case ConfirmFencing():
                return self._aftermath.confirm_cursor() or self._confirm_fencing(effect)

    def _unless_failed(self, outcome: Outcome[OutboundRecord]) -> Outcome[OutboundRecord]:
        """Forget the reads after a failure: nothing relies on them any more."""
        if isinstance(outcome, Failed):
            self._aftermath.guard.clear()
        return outcome

    def _open(self, effect: OpenPublisher) -> Opened | Failed:
        """Before it fences anybody, and after it has: a relay that was frozen in between fences."""
        self._aftermath.guard.clear()
        if failure := self._not_held() or self.publisher.open(effect.batch_bytes):
            return failure
        return self._not_held() or Opened()

    def _not_held(self) -> Failed | None:
        try:
            held = self._ownership is None or self._ownership.is_held()
        except BridgeError as e:
            return failed(e)
        if held:
            return None
        error = FencedError("the shard is not this relay's any more", "nothing is to be done")
        return Failed(Verdict.STOP, error)

    def _read_cursor(self) -> CursorRead | Failed:
        recalled = self._aftermath.recall()
        if isinstance(recalled, Failed):
            return recalled
        cursor, self._transaction = recalled.cursor, recalled.transaction
        self._is_first = cursor is None
        # Only the producer that was opened before changes either: they agree.
        ledger = self._parked.read()
        self._aftermath.guard.note(self._parked.read_ends, state=True)
        parked = tuple(ledger.entities.values())
        if cursor is None and parked:
            # Unless a successor wrote both just now. That is no lost cursor: our claim is fenced.
            cursor = self._cursors.latest()
        sibling = self._siblings.any() if cursor is None else None
        lost = {pid: runs[-1][1] for pid, runs in ledger.lost.items()}
        return CursorRead(cursor, parked, sibling, lost)

    def _publish(
        self, effect: Publish[OutboundRecord], meanwhile: Callable[[], None]
    ) -> Published | Failed:
        try:
            failure = self._aftermath.ensure_no_open_transaction(effect.cursor.topics)
        except BridgeError as e:
            return failed(e)
        began_ms = self._runtime.clock_ms()
        if failure := failure or self.publisher.begin():
            return failure
        begins, begun = transaction_header(self._transaction), set[tuple[str, int]]()
        steps = effect.batch.steps
        sent = 0
        for chunk in _chunks(steps, self._chunk_steps):
            rows = [step.row for step in chunk if step.row is not None]
            records = records_with_transaction_header(rows, begins, begun)
            if failure := self.publisher.send(records):
                return failure
            sent += len(chunk)
            meanwhile()
            late = self._runtime.clock_ms() - began_ms >= self._transaction_max_ms
            if late or self._hurried:
                break
        heads = () if self._heads is None else self._heads.behind(steps[:sent])
        state = [
            with_transaction_header(record, begins, begun)
            for record in (*heads, *self._aftermath.probes())
        ]
        if state and (failure := self.publisher.send(state)):
            return failure
        taken = rows_taken(steps[:sent])
        cursor = effect.cursor.moved(steps[sent - 1].position, taken, self._runtime.wall_ms())
        cursor = replace(cursor, last_events=last_events_after(effect.cursor, steps[:sent]))
        guard = self._aftermath.guard
        guard.note(self._recalled_heads(), state=True)
        if failure := self.publisher.commit(encode_cursor(cursor), [begins], guard.check):
            return failure
        self._transaction = self._transaction.next
        if self._is_first:
            try:
                failure = self._aftermath.confirm()
            except BridgeError as e:
                return Failed(Verdict.NEW_PRODUCER, e)
            if failure is not None:
                return failure
            self._is_first = False
        return Published(sent, cursor)

    def _confirm_fencing(self, effect: ConfirmFencing) -> Superseded | Failed:
        if self._ownership is not None:
            return self._not_held() or Superseded(None)
        deadline_ms = self._runtime.clock_ms() + self._fence_wait_ms
        while True:
            try:
                cursor = self._cursors.latest()
            except UnavailableError as e:
                if self._runtime.clock_ms() >= deadline_ms:
                    return failed(e)
                cursor = None
            except BridgeError as e:
                return failed(e)
            if cursor is not None and effect.is_superseded_by(cursor):
                return Superseded(cursor.owner)
            if self._runtime.clock_ms() >= deadline_ms:
                return Superseded(None)
            self._runtime.pause(_FENCE_PAUSE_MS)


def _chunks(
    steps: Sequence[BatchStep[OutboundRecord]], size: int
) -> Iterator[Sequence[BatchStep[OutboundRecord]]]:
    remaining = iter(steps)
    while chunk := list(islice(remaining, size)):
        yield chunk
