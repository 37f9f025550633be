"""What a relay's producer finds, and puts right, after Kafka ended transactions without a mark."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.sharding import Shard
from bridge.core.relay.effects import Verdict
from bridge.core.relay.missing_markers import TransactionId
from bridge.envelope.cursor_codec import encode_cursor
from bridge.envelope.records import OutboundRecord
from bridge.envelope.transactions import transaction_header
from bridge.errors import UnavailableError
from bridge.relay.shard.ports import CursorStore, PartitionTails, Publisher
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard.transaction_recovery import RecoveredState, TransactionRecovery
from tests.contracts.publisher import BATCH_BYTES, Seen, a_cursor
from tests.waiting import wait_until

__all__ = ["CURSORS", "HELD", "OTHER", "PARKED", "OutageContract", "OutageSubject", "cursor_key"]

CURSORS, PARKED, HELD, OTHER = "cursors", "parked", "held", "other"
_SHARDS = 3
_OPENING_LIMIT_S = 120.0


def cursor_key(shard: int) -> bytes:
    """Key of a shard's cursor."""
    return f"shard {shard}".encode()


class OutageSubject(ABC):
    """A cluster with four topics of three partitions, one for each shard.

    An outage takes the leaders of all partitions of `HELD`, and of the last one of `CURSORS`.
    """

    @abstractmethod
    def name(self, topic: str) -> str:
        """A topic as the brokers know it."""

    @abstractmethod
    def ports(self, shard: int) -> tuple[Publisher, CursorStore, PartitionTails]:
        """What a shard's relay uses; the publisher is not open."""

    @abstractmethod
    def write(self, shard: int, records: Sequence[OutboundRecord]) -> Callable[[bool], None]:
        """Write records in a transaction of the shard's; the result ends it: True commits."""

    @abstractmethod
    def begin_outage(self) -> None:
        """Return when the partitions have no leader."""

    @abstractmethod
    def end_outage(self) -> None:
        """Return when they have one again."""

    @abstractmethod
    def committed(self, topic: str) -> Sequence[Seen]:
        """What readers get, partition by partition, up to the first open transaction."""


class OutageContract:
    """Subclasses give the fixture `outage`."""

    def test_transactions_without_a_mark_are_told_apart_and_put_right(
        self, outage: OutageSubject
    ) -> None:
        """Of three shards the first one's transaction is aborted, the others' are committed; of the
        last one even the cursor has no mark."""
        ends = []
        for shard in range(_SHARDS):
            publisher, recovered = _opened(outage, shard)
            assert recovered.cursor is None
            _publish(outage, publisher, shard, recovered.transaction, "first", 1)
            publisher.close()
            ends.append(outage.write(shard, _records(outage, shard, recovered.transaction.next)))
        outage.begin_outage()
        for shard, end in enumerate(ends):
            end(shard > 0)
        outage.end_outage()
        for shard in range(_SHARDS):
            publisher, recovered = _opened(outage, shard)
            assert recovered.cursor == _cursor(outage, 1 if shard == 0 else 2)
            if shard == 0:
                _publish(outage, publisher, shard, recovered.transaction, "second", 2)
            _publish(outage, publisher, shard, recovered.transaction.next, "third", 3)
            publisher.close()
        for topic in (HELD, OTHER):
            seen = [(r.partition, r.value) for r in outage.committed(topic)]
            words = (b"first", b"second", b"third")
            assert seen == [(shard, word) for shard in range(_SHARDS) for word in words]


def _cursor(outage: OutageSubject, rows: int) -> Cursor:
    names = map(outage.name, (HELD, OTHER))
    topics = tuple(TopicIdentity(name, "", _SHARDS) for name in names)
    return replace(a_cursor(rows), topics=topics)


def _opened(outage: OutageSubject, shard: int) -> tuple[Publisher, RecoveredState]:
    """As the relay does it: a new producer after each failure."""
    publisher, cursors, tails = outage.ports(shard)
    internal = (outage.name(CURSORS), shard), (outage.name(PARKED), shard)
    recovery = TransactionRecovery(
        publisher, cursors, tails, internal, Shard(shard, _SHARDS), ThreadRuntime()
    )

    def attempt() -> RecoveredState | None:
        # A broker is named as a partition's leader a moment before it knows so itself.
        with suppress(UnavailableError):
            if publisher.open(BATCH_BYTES) is None:
                recovered = recovery.recover()
                if isinstance(recovered, RecoveredState):
                    return recovered
                assert recovered.verdict is Verdict.NEW_PRODUCER
        return None

    return publisher, wait_until(attempt, _OPENING_LIMIT_S, f"the cursor of shard {shard}")


def _publish(
    outage: OutageSubject,
    publisher: Publisher,
    shard: int,
    transaction: TransactionId,
    word: str,
    rows: int,
) -> None:
    *records, cursor = _records(outage, shard, transaction, word, rows)
    assert publisher.begin() is None
    assert publisher.send(records) is None
    assert publisher.commit(cursor.value or b"", cursor.headers) is None


def _records(
    outage: OutageSubject,
    shard: int,
    transaction: TransactionId,
    word: str = "second",
    rows: int = 2,
) -> list[OutboundRecord]:
    """A word in both topics, and the cursor behind it."""
    begins = [transaction_header(transaction)]
    places = [(outage.name(topic), shard) for topic in (HELD, OTHER)]
    cursor = (outage.name(CURSORS), shard, cursor_key(shard), encode_cursor(_cursor(outage, rows)))
    words = [OutboundRecord(*place, b"key", word.encode(), 1_000, begins) for place in places]
    return [*words, OutboundRecord(*cursor, 1_000, begins)]
