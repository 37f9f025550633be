"""Contract tests for recovery after Kafka completed transactions with markers still missing."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import BatchLimits
from bridge.core.relay.effects import Verdict
from bridge.core.relay.missing_markers import TransactionId
from bridge.envelope.cursor_codec import encode_cursor
from bridge.envelope.records import OutboundRecord, TopicFacts
from bridge.envelope.transactions import transaction_header
from bridge.errors import UnavailableError
from bridge.relay.shard.ports import CursorStore, PartitionTails, Publisher
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard.transactions.recovery import RecoveredState, TransactionRecovery
from bridge.relay.shard.transactions.scope import ShardScope
from tests.contracts.publisher import BATCH_BYTES, Seen, a_cursor
from tests.waiting import wait_until

__all__ = ["CURSORS", "HELD", "OTHER", "PARKED", "OutageContract", "OutageSubject", "cursor_key"]

CURSORS, PARKED, HELD, OTHER = "cursors", "parked", "held", "other"
_SHARDS = 3
_SOURCE = "/shop/orders"
_OPENING_LIMIT_S = 120.0


def cursor_key(shard: int) -> bytes:
    """Return the key of a shard's cursor."""
    return f"shard {shard}".encode()


class OutageSubject(ABC):
    """A cluster with four topics of three partitions, one for each shard.

    An outage takes the leaders of all partitions of `HELD`, and of the last one of `CURSORS`.
    """

    @abstractmethod
    def name(self, topic: str) -> str:
        """Return a topic's name on the brokers."""

    @abstractmethod
    def ports(self, shard: int) -> tuple[Publisher, CursorStore, PartitionTails]:
        """Return the ports that a shard's relay uses; the publisher is not open."""

    @abstractmethod
    def write(self, shard: int, records: Sequence[OutboundRecord]) -> Callable[[bool], None]:
        """Write records in a transaction of the shard; return a function that ends it (True
        commits).
        """

    @abstractmethod
    def begin_outage(self) -> None:
        """Return when the partitions have no leader."""

    @abstractmethod
    def end_outage(self) -> None:
        """Return when the partitions have a leader again."""

    @abstractmethod
    def committed(self, topic: str) -> Sequence[Seen]:
        """Return the records that consumers see, partition by partition, up to the LSO."""


class OutageContract:
    """Subclasses provide the fixture `outage`."""

    def test_transactions_with_missing_markers_are_classified_and_recovered(
        self, outage: OutageSubject
    ) -> None:
        """The first shard's transaction is aborted and the other two are committed. For the last
        shard, the cursor's marker is missing too. The cursors have format 3, without a manifest.
        """
        ends = []
        for shard in range(_SHARDS):
            publisher, cursor, transaction = _opened(outage, shard)
            assert cursor is None
            _publish(outage, publisher, shard, transaction, "first", 1)
            publisher.close()
            ends.append(outage.write(shard, _records(outage, shard, transaction.next)))
        outage.begin_outage()
        for shard, end in enumerate(ends):
            end(shard > 0)
        outage.end_outage()
        for shard in range(_SHARDS):
            publisher, cursor, transaction = _opened(outage, shard)
            assert cursor == _cursor(outage, shard, 1 if shard == 0 else 2)
            if shard == 0:
                _publish(outage, publisher, shard, transaction, "second", 2)
            _publish(outage, publisher, shard, transaction.next, "third", 3)
            publisher.close()
        for topic in (HELD, OTHER):
            seen = [(r.partition, r.value) for r in outage.committed(topic)]
            words = (b"first", b"second", b"third")
            assert seen == [(shard, word) for shard in range(_SHARDS) for word in words]


def _cursor(outage: OutageSubject, shard: int, rows: int) -> Cursor:
    names = map(outage.name, (HELD, OTHER))
    topics = tuple(TopicIdentity(name, "", _SHARDS) for name in names)
    return replace(a_cursor(rows), topics=topics, shard=shard, shards=_SHARDS)


def _opened(outage: OutageSubject, shard: int) -> tuple[Publisher, Cursor | None, TransactionId]:
    """Open a publisher as the relay does; also return the cursor and the next transaction."""
    publisher, cursors, tails = outage.ports(shard)
    internal = map(outage.name, (CURSORS, PARKED, "dlq", "heads"))
    scope = ShardScope(Shard(shard, _SHARDS), _SOURCE, *internal, BatchLimits(100, 100_000, 100))
    recovery = TransactionRecovery(publisher, cursors, tails, _facts, scope, ThreadRuntime())

    def attempt() -> RecoveredState | None:
        # Metadata names a broker as partition leader shortly before the broker knows it.
        with suppress(UnavailableError):
            if recovery.open(BATCH_BYTES) is None:
                recovered = recovery.recover()
                if isinstance(recovered, RecoveredState):
                    return recovered
                assert recovered.verdict is Verdict.NEW_PRODUCER
        return None

    recovered = wait_until(attempt, _OPENING_LIMIT_S, f"the cursor of shard {shard}")
    return publisher, recovered.cursor, recovery.writer.transaction


def _facts(names: Iterable[str]) -> dict[str, TopicFacts]:
    return {n: TopicFacts(n, "", _SHARDS, BATCH_BYTES, -1, 2**62, 2**62, False) for n in names}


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
    """Return a word for both topics, followed by the cursor."""
    begins = [transaction_header(transaction)]
    places = [(outage.name(topic), shard) for topic in (HELD, OTHER)]
    cursor = (
        outage.name(CURSORS),
        shard,
        cursor_key(shard),
        encode_cursor(_cursor(outage, shard, rows)),
    )
    words = [
        OutboundRecord(*place, b"key", word.encode(), 1_000, [("ce_source", _SOURCE), *begins])
        for place in places
    ]
    return [*words, OutboundRecord(*cursor, 1_000, begins)]
