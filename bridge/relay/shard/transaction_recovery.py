"""Puts right what an earlier producer of the shard left behind in partitions without a mark.

Kafka can end a transaction without saying so in a partition that has no leader at that moment. Its
records stay open there, readers wait before them, and the shard's next transaction in that
partition decides them by its own outcome. See `bridge.core.relay.missing_markers` for how that is
prevented.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

import structlog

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
    transaction_header,
    transaction_of,
    with_transaction_header,
    without_transaction,
)
from bridge.errors import UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.open_transactions import LogEnd, WrittenRecord
from bridge.relay.shard.ports import CursorStore, PartitionTails, Publisher
from bridge.relay.shard.runtime import Runtime
from bridge.relay.shard.stale_reads import StaleReadGuard

__all__ = ["RecoveredState", "TransactionRecovery"]

_log = structlog.get_logger("bridge.relay")

_SETTLE_MS = 1_000.0
"""How long records may need to become visible before they are taken for open; it only saves work:
to end what has ended does nothing."""

_SETTLE_PAUSE_MS = 5.0
_FIRST_REACH = 2
"""Offsets looked at first: a record and the mark behind it; each further look reaches further."""


@dataclass(frozen=True, slots=True)
class RecoveredState:
    """Where the shard stands.

    Attributes:
        cursor: committed last; None: there never was one.
        transaction: the id of the next transaction.
    """

    cursor: Cursor | None
    transaction: TransactionId


class TransactionRecovery:
    """Used by the one producer that is alone: nobody else writes to the shard's partitions.

    Args:
        internal: the shard's partitions of the topics of cursors and of parked entities.
        heads: the topic of published heads, if there is one.

    Attributes:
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
    ) -> None:
        self._heads = heads
        self._publisher = publisher
        self._cursors = cursors
        self._tails = tails
        self._internal = internal
        self._shard = shard
        self._runtime = runtime
        self._clear: Sequence[TopicIdentity] = ()
        self.guard = StaleReadGuard(tails)

    def recall(self) -> RecoveredState | Failed:
        """What was committed last, all of it visible to readers; raises errors of the ports.

        After a failure a new producer has to begin anew.
        """
        self.guard.clear()
        ends = self._ends(self._internal)
        if isinstance(ends, Failed):
            return ends
        cursor, (place, _) = self._cursors.latest(), self._internal
        self.guard.note(self._cursors.read_ends, state=True)
        seen, unseen = self._tail({place: ends[place]})[place] if place in ends else (None, [])
        doubtful = [
            InvisibleRecord(id_, decode_cursor(record.value))
            for record in unseen
            if record.value is not None and (id_ := transaction_of(record.headers)) is not None
        ]
        known = [cursor, *(entry.record for entry in doubtful)]
        topics = {topic.name: topic for c in known if c is not None for topic in c.topics}
        ends = self._ends(self._shard.places(topics.values()))
        if isinstance(ends, Failed):
            return ends
        self._clear = tuple(topics.values())
        # Heads are read to their end before a cursor names their topic.
        if self._heads is not None and (
            failure := self.ensure_no_open_transaction(_with(self._clear, self._heads))
        ):
            return failure
        last = None if seen is None else transaction_of(seen.headers)
        restored = (
            last_committed_cursor(doubtful, self._transactions_seen(ends)) if doubtful else None
        )
        if restored is not None:
            last, cursor = restored
        # Their producers may have written records, too: their numbers are not used again.
        used = [entry.transaction for entry in doubtful if entry.transaction is not None]
        if last is None or cursor is None:
            now = TransactionId(self._runtime.wall_ms() // 1000, 0)
            return RecoveredState(cursor, max([now, *(id_.successor for id_ in used)]))
        following = max([last, *used]).successor
        tails = self._tail(ends)
        lost = [r for _, tail in tails.values() for r in _committed(tail, last)]
        if not lost and restored is None:
            return RecoveredState(cursor, following)
        return self._restore(cursor, lost, following)

    def probes(self) -> list[OutboundRecord]:
        """Return a record that changes nothing for the parked entities, if their read is in doubt.

        A stale read of them would otherwise go unnoticed: most transactions do not write there.
        """
        place = self._internal[1]
        record = OutboundRecord(*place, request_key(STAND_IN_PREFIX), None, 0, [])
        return [record] if self.guard.is_unconfirmed(place) else []

    def confirm_cursor(self) -> Failed | None:
        """Check, with an aborted record, a cursor that no commit has confirmed; drops the producer.

        To a stale cursor a sound database looks restored, and sound topics look foreign.
        """
        place = self._internal[0]
        if not self.guard.is_unconfirmed(place):
            return None
        record = OutboundRecord(*place, b"", None, 0, [transaction_header(ABORT_ONLY_ID)])
        failure = self._publisher.abort_with([record], self.guard.check)
        self.guard.clear()
        if failure is None or failure.verdict is Verdict.STOP:
            return None
        fenced = failure.verdict is Verdict.FENCED
        return failure if fenced else Failed(Verdict.NEW_PRODUCER, failure.error)

    def confirm(self) -> Failed | None:
        """See to it that readers get the shard's first cursor before there is any record.

        Records without a cursor look as if it had been lost.
        """
        ends = self._ends(self._internal[:1])
        return ends if isinstance(ends, Failed) else None

    def ensure_no_open_transaction(self, topics: Sequence[TopicIdentity]) -> Failed | None:
        """See to it that nothing is open in topics that are written to next."""
        if topics == self._clear:
            return None
        added = [topic for topic in topics if topic not in self._clear]
        ends = self._ends(self._shard.places(added))
        if isinstance(ends, Failed):
            return ends
        self._clear = topics
        return None

    def _ends(self, places: Iterable[PartitionId]) -> Mapping[PartitionId, LogEnd] | Failed:
        """The ends of partitions in which nothing is open."""
        ends = dict(self._tails.ends(places))
        deadline_ms = self._runtime.clock_ms() + _SETTLE_MS
        while open_ := [place for place, end in ends.items() if end.stable < end.end]:
            if self._runtime.clock_ms() >= deadline_ms:
                return self._end(open_)
            self._runtime.pause(_SETTLE_PAUSE_MS)
            ends.update(self._tails.ends(open_))
        self.guard.note({place: end.end for place, end in ends.items()}, state=False)
        return ends

    def _end(self, places: Sequence[PartitionId]) -> Failed:
        """End as aborted whatever is open there; what was committed of it is restored later."""
        header = transaction_header(ABORT_ONLY_ID)
        records = [OutboundRecord(*place, b"", None, 0, [header]) for place in places]
        if failure := self._publisher.abort_with(records):
            return failure
        topic, partition = places[0]
        error = UnavailableError(
            f"Kafka had left a transaction open in {len(places)} partitions, {topic}[{partition}] "
            "among them; it was ended",
            "nothing is lost; if this repeats, another producer's "
            "transaction is open there: `kafka-transactions.sh find-hanging` names it",
            code="kafka-open-transaction",
        )
        return Failed(Verdict.NEW_PRODUCER, error)

    def _restore(
        self, cursor: Cursor, lost: Sequence[OutboundRecord], transaction: TransactionId
    ) -> RecoveredState | Failed:
        begins, begun = transaction_header(transaction), set[PartitionId]()
        records = [
            with_transaction_header(without_transaction(record), begins, begun) for record in lost
        ]
        _log.warning("restored", records=len(records), partitions=len(begun))
        publisher = self._publisher
        if failure := publisher.begin() or publisher.send(records):
            return failure
        if failure := publisher.commit(encode_cursor(cursor), [begins], self.guard.check):
            return failure
        return RecoveredState(cursor, transaction.next)

    # --- the ends of partitions ---------------------------------------------------------------

    def _tail(
        self, ends: Mapping[PartitionId, LogEnd]
    ) -> dict[PartitionId, tuple[OutboundRecord | None, list[OutboundRecord]]]:
        """Of the shard's records the last that readers get, and those behind it: they do not."""
        read = self._look_back(ends, lambda records: any(map(self._is_own, records)))
        seen = {place: list(filter(self._is_own, records))[-1:] for place, records in read.items()}
        behind = {p: seen[p][0].offset + 1 if seen[p] else end.begin for p, end in ends.items()}
        # The last offset of a transaction is its mark.
        spans = {p: (behind[p], end.end) for p, end in ends.items() if behind[p] < end.end - 1}
        unseen = self._tails.read(spans, committed=False)
        return {
            place: (
                seen[place][0].record if seen[place] else None,
                [written.record for written in unseen.get(place, ()) if self._is_own(written)],
            )
            for place in ends
        }

    def _is_own(self, written: WrittenRecord) -> bool:
        """Operators write to the topic of parked entities, too."""
        record = written.record
        return record.topic != self._internal[1][0] or not is_request(record.key, record.value)

    def _transactions_seen(self, ends: Mapping[PartitionId, LogEnd]) -> Collection[TransactionId]:
        """The last transaction of each partition of which readers get anything."""
        found = self._look_back(ends, lambda records: any(map(_begins, records)))
        last = [next(filter(None, map(_begins, reversed(read))), None) for read in found.values()]
        return {transaction for transaction in last if transaction is not None}

    def _look_back(
        self, ends: Mapping[PartitionId, LogEnd], enough: Callable[[Sequence[WrittenRecord]], bool]
    ) -> dict[PartitionId, Sequence[WrittenRecord]]:
        """What readers get, from the end of each partition as far back as is enough."""
        found: dict[PartitionId, Sequence[WrittenRecord]] = {}
        left, reach = dict(ends), _FIRST_REACH
        while left:
            spans = {p: (max(end.begin, end.end - reach), end.end) for p, end in left.items()}
            for place, records in self._tails.read(spans, committed=True).items():
                if enough(records) or spans[place][0] == left[place].begin:
                    found[place] = records
                    del left[place]
            reach *= 16
        return found


def _begins(written: WrittenRecord) -> TransactionId | None:
    return transaction_of(written.record.headers)


def _committed(tail: Iterable[OutboundRecord], last: TransactionId) -> list[OutboundRecord]:
    return committed_but_invisible(
        [InvisibleRecord(transaction_of(r.headers), r) for r in tail], last
    )


def _with(topics: Sequence[TopicIdentity], one: TopicIdentity) -> Sequence[TopicIdentity]:
    return topics if one in topics else (*topics, one)
