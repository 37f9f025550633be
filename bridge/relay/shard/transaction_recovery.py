"""Recovers the transactions that an earlier producer of the shard left without a marker.

Kafka can end a transaction without writing the marker to a partition that has no leader at that
moment. The records there stay open and block ``read_committed`` consumers, and the shard's next
transaction in that partition would decide their outcome. `bridge.core.relay.missing_markers`
describes the algorithm that prevents this.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.sharding import Shard
from bridge.core.relay.effects import Failed, Verdict
from bridge.core.relay.missing_markers import (
    InvisibleRecord,
    TransactionId,
    committed_but_invisible,
    last_committed_cursor,
)
from bridge.envelope.cursor_codec import decode_cursor, encode_cursor
from bridge.envelope.parked_codec import is_request, request_key
from bridge.envelope.records import OutboundRecord
from bridge.envelope.transactions import (
    ABORT_ONLY_ID,
    resumed_header,
    transaction_header,
    transaction_of,
    with_transaction_header,
    without_transaction,
)
from bridge.errors import UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import LogEnd, WrittenRecord
from bridge.logs import get_logger
from bridge.relay.shard.ports import CursorStore, PartitionTails, Publisher
from bridge.relay.shard.runtime import Runtime
from bridge.relay.shard.stale_reads import StaleReadGuard

__all__ = ["RecoveredState", "TransactionRecovery"]

_log = get_logger("bridge.relay")

_SETTLE_MS = 1_000.0
"""How long to wait for markers before a transaction counts as hanging. The wait only saves work:
aborting a transaction that has ended has no effect.
"""

_SETTLE_PAUSE_MS = 5.0
_FIRST_REACH = 2
"""Offsets to read first: one record and its marker. Each further read goes back further."""

_MAX_FOREIGN = 200
"""Records of other programs to look past. A connector may have left millions in a partition."""

_NUMBERS_PER_MS = 1_000
"""Spreads the first producer numbers, so that journals which share a topic never have the same."""


@dataclass(frozen=True, slots=True)
class RecoveredState:
    """A shard's state after recovery.

    Attributes:
        cursor: the last committed cursor, if any.
        transaction: the id of the next transaction.
        later_witness: see `CursorRead`.
        resumed: the transaction that has committed `cursor`, if that is known.
    """

    cursor: Cursor | None
    transaction: TransactionId
    later_witness: str | None = None
    resumed: TransactionId | None = None


class TransactionRecovery:
    """Runs with a producer that has fenced all others of the shard.

    It tolerates other services in tag topics, but their records can hide a missing marker.

    Args:
        internal: the shard's partitions of the cursor topic and of the parked topic.
        heads: the heads topic, if there is one.
        source: see `StaleReadGuard`.

    Attributes:
        shard: the shard whose transactions it recovers.
        guard: knows every end offset that the producer relies on.
    """

    def __init__(
        self,
        publisher: Publisher,
        cursors: CursorStore,
        tails: PartitionTails,
        internal: tuple[PartitionId, PartitionId],
        shard: Shard,
        runtime: Runtime,
        heads: TopicIdentity | None = None,
        source: str | None = None,
    ) -> None:
        self._heads = heads
        self._publisher = publisher
        self._cursors = cursors
        self._tails = tails
        self._internal = internal
        self.shard = shard
        self._runtime = runtime
        self._checked_topics: Sequence[TopicIdentity] = ()
        self.guard = StaleReadGuard(tails, source)

    def recover(self) -> RecoveredState | Failed:
        """Make all committed records visible, and return the committed state.

        After a failure, or a `BridgeError` from a port, start again with a new producer.
        """
        self.guard.clear()
        ends = self._ends(self._internal)
        if isinstance(ends, Failed):
            return ends
        cursor, (tp, _) = self._cursors.latest(), self._internal
        self.guard.note(self._cursors.read_ends, state=True)
        seen, unseen = self._tail({tp: ends[tp]})[tp] if tp in ends else (None, [])
        invisible_cursors = [
            InvisibleRecord(id_, decode_cursor(record.value))
            for record in unseen
            if record.value is not None and (id_ := transaction_of(record.headers)) is not None
        ]
        known = [cursor, *(entry.record for entry in invisible_cursors)]
        topics = {topic.name: topic for c in known if c is not None for topic in c.topics}
        ends = self._ends(self.shard.partitions(topics.values()))
        if isinstance(ends, Failed):
            return ends
        self._checked_topics = tuple(topics.values())
        # The heads are read to their end even before a cursor names their topic.
        if self._heads is not None and (
            failure := self.ensure_no_open_transaction(_with(self._checked_topics, self._heads))
        ):
            return failure
        last = None if seen is None else transaction_of(seen.headers)
        restored = (
            last_committed_cursor(invisible_cursors, self._transactions_seen(ends))
            if invisible_cursors
            else None
        )
        if restored is not None:
            last, cursor = restored
        # These producers may have written records too, so their numbers are not reused.
        used = [entry.transaction for entry in invisible_cursors if entry.transaction is not None]
        if last is None or cursor is None:
            now = TransactionId(self._runtime.wall_ms() * _NUMBERS_PER_MS, 0)
            return RecoveredState(cursor, max([now, *(id_.successor for id_ in used)]))
        following = max([last, *used]).successor
        tails = self._tail(ends)
        lost = [r for _, tail in tails.values() for r in _committed(tail, last)]
        # `cursor` and `last` come from two reads, and a deposed leader may have answered either.
        resumed = last if restored is not None or _holds(seen, cursor) else None
        state = RecoveredState(cursor, following, _later_witness(unseen, last), resumed)
        if not lost and restored is None:
            return state
        return self._restore(cursor, lost, following) or replace(state, transaction=following.next)

    def probes(self) -> list[OutboundRecord]:
        """Return a no-op record for the parked topic if its last read is still unconfirmed.

        A stale read of it would otherwise go unnoticed: most transactions do not write there.
        """
        tp = self._internal[1]
        record = OutboundRecord(*tp, request_key(STAND_IN_PREFIX), None, 0, [])
        return [record] if self.guard.is_unconfirmed(tp) else []

    def confirm_cursor(self) -> Failed | None:
        """Check an unconfirmed cursor with an aborted record, which closes the producer.

        With a stale cursor, an intact database looks restored and intact topics look foreign.
        """
        tp = self._internal[0]
        if not self.guard.is_unconfirmed(tp):
            return None
        record = OutboundRecord(*tp, b"", None, 0, [transaction_header(ABORT_ONLY_ID)])
        failure = self._publisher.abort_with([record], self.guard.check)
        self.guard.clear()
        if failure is None or failure.verdict is Verdict.STOP:
            return None
        fenced = failure.verdict is Verdict.FENCED
        return failure if fenced else Failed(Verdict.NEW_PRODUCER, failure.error)

    def confirm(self) -> Failed | None:
        """Ensure that the shard's first cursor is visible before any record is published.

        Records without a cursor would look like a lost cursor.
        """
        ends = self._ends(self._internal[:1])
        return ends if isinstance(ends, Failed) else None

    def ensure_no_open_transaction(self, topics: Sequence[TopicIdentity]) -> Failed | None:
        """Ensure that no transaction is open in the topics that are written to next."""
        if topics == self._checked_topics:
            return None
        added = [topic for topic in topics if topic not in self._checked_topics]
        ends = self._ends(self.shard.partitions(added))
        if isinstance(ends, Failed):
            return ends
        self._checked_topics = topics
        return None

    def _ends(self, partitions: Iterable[PartitionId]) -> Mapping[PartitionId, LogEnd] | Failed:
        """Return the offsets once no transaction is open; abort hanging ones and fail.

        In a tag topic, a transaction that begins meanwhile is another service's, which may always
        have one open. The partition then counts as ending before it.
        """
        ends = dict(self._tails.ends(partitions))
        first_ends = {tp: end.end for tp, end in ends.items() if _is_tag_topic(tp[0])}
        deadline_ms = self._runtime.clock_ms() + _SETTLE_MS
        while open_ := [tp for tp, end in ends.items() if end.stable < end.end]:
            if self._runtime.clock_ms() >= deadline_ms:
                return self._abort_hanging(open_)
            self._runtime.pause(_SETTLE_PAUSE_MS)
            for tp, end in self._tails.ends(open_).items():
                has_settled = end.stable >= first_ends.get(tp, end.end)
                ends[tp] = end._replace(end=end.stable) if has_settled else end
        self.guard.note({tp: end.end for tp, end in ends.items()}, state=False)
        return ends

    def _abort_hanging(self, partitions: Sequence[PartitionId]) -> Failed:
        """Abort the hanging transactions. Their committed records are republished later."""
        header = transaction_header(ABORT_ONLY_ID)
        records = [OutboundRecord(*tp, b"", None, 0, [header]) for tp in partitions]
        if failure := self._publisher.abort_with(records):
            return failure
        topic, partition = partitions[0]
        error = UnavailableError(
            f"Kafka had left a transaction open in {len(partitions)} partitions, "
            f"{topic}[{partition}] among them; it was aborted",
            "nothing is lost; if this repeats, another producer's "
            "transaction is open there: `kafka-transactions.sh find-hanging` names it",
            code="kafka-open-transaction",
        )
        return Failed(Verdict.NEW_PRODUCER, error)

    def _restore(
        self, cursor: Cursor, lost: Sequence[OutboundRecord], transaction: TransactionId
    ) -> Failed | None:
        begins, begun = transaction_header(transaction), set[PartitionId]()
        records = [
            with_transaction_header(without_transaction(record), begins, begun) for record in lost
        ]
        _log.warning("restored", records=len(records), partitions=len(begun))
        publisher = self._publisher
        if failure := publisher.begin() or publisher.send(records):
            return failure
        return publisher.commit(encode_cursor(cursor), [begins], self.guard.check)

    def _tail(
        self, ends: Mapping[PartitionId, LogEnd]
    ) -> dict[PartitionId, tuple[OutboundRecord | None, list[OutboundRecord]]]:
        """Return, by partition, the shard's last visible record and the invisible ones after it."""
        read = self._read_backwards(ends, lambda records: any(map(self._is_own, records)))
        seen = {tp: list(filter(self._is_own, records))[-1:] for tp, records in read.items()}
        starts = {p: seen[p][0].offset + 1 if seen[p] else end.begin for p, end in ends.items()}
        # The last offset of a transaction is its marker.
        spans = {p: (starts[p], end.end) for p, end in ends.items() if starts[p] < end.end - 1}
        unseen = self._tails.read(spans, committed=False)
        return {
            tp: (
                seen[tp][0].record if seen[tp] else None,
                [written.record for written in unseen.get(tp, ()) if self._is_own(written)],
            )
            for tp in ends
        }

    def _is_own(self, written: WrittenRecord) -> bool:
        """Return whether the relay wrote the record; operators also write to the parked topic."""
        record = written.record
        return record.topic != self._internal[1][0] or not is_request(record.key, record.value)

    def _transactions_seen(self, ends: Mapping[PartitionId, LogEnd]) -> Collection[TransactionId]:
        """Return the last transaction with visible records in each partition."""
        found = self._read_backwards(
            ends, lambda records: any(map(_begins, records)) or _are_foreign(records)
        )
        last = [next(filter(None, map(_begins, reversed(read))), None) for read in found.values()]
        return {transaction for transaction in last if transaction is not None}

    def _read_backwards(
        self, ends: Mapping[PartitionId, LogEnd], enough: Callable[[Sequence[WrittenRecord]], bool]
    ) -> dict[PartitionId, Sequence[WrittenRecord]]:
        """Read committed records backwards from each partition's end until `enough` holds."""
        found: dict[PartitionId, Sequence[WrittenRecord]] = {}
        left, reach = dict(ends), _FIRST_REACH
        while left:
            spans = {p: (max(end.begin, end.end - reach), end.end) for p, end in left.items()}
            for tp, records in self._tails.read(spans, committed=True).items():
                if enough(records) or spans[tp][0] == left[tp].begin:
                    found[tp] = records
                    del left[tp]
            reach *= 16
        return found


def _is_tag_topic(name: str) -> bool:
    return "--" not in name  # as every internal topic has


def _are_foreign(records: Sequence[WrittenRecord]) -> bool:
    """Return whether these are many records of a tag topic, and no relay has written one."""
    if len(records) < _MAX_FOREIGN or not _is_tag_topic(records[0].record.topic):
        return False
    return not any(name == "ce_tags" for one in records for name, _ in one.record.headers)


def _holds(record: OutboundRecord | None, cursor: Cursor) -> bool:
    return record is not None and record.value is not None and decode_cursor(record.value) == cursor


def _later_witness(unseen: Sequence[OutboundRecord], last: TransactionId) -> str | None:
    """Return the witness of the last invisible cursor that is known to continue the committed one.

    Its producer has written `last`, or has resumed from it. Another may have read a stale cursor,
    and then accepted a restored database.
    """
    for record in reversed(unseen):
        id_ = transaction_of(record.headers)
        if record.value is None or id_ is None:
            continue
        if last < id_ < last.successor or resumed_header(last) in record.headers:
            return decode_cursor(record.value).identity.witness
    return None


def _begins(written: WrittenRecord) -> TransactionId | None:
    return transaction_of(written.record.headers)


def _committed(tail: Iterable[OutboundRecord], last: TransactionId) -> list[OutboundRecord]:
    return committed_but_invisible(
        [InvisibleRecord(transaction_of(r.headers), r) for r in tail], last
    )


def _with(topics: Sequence[TopicIdentity], one: TopicIdentity) -> Sequence[TopicIdentity]:
    return topics if one in topics else (*topics, one)
