"""Contract tests for recovery after Kafka completed transactions with markers still missing."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import replace

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.sharding import Shard
from bridge.core.relay.batching import BatchLimits
from bridge.core.relay.effects import Verdict
from bridge.errors import UnavailableError
from bridge.records.cursor_codec import encode_cursor
from bridge.records.headers import Header
from bridge.records.outbound import OutboundRecord
from bridge.records.topic_facts import TopicFacts
from bridge.records.transactions import transaction_header
from bridge.relay.shard.ports import CursorStore, PartitionTails, Publisher
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard.transactions.recovery import RecoveredState, TransactionRecovery
from bridge.relay.shard.transactions.scope import ShardScope
from bridge.relay.shard.transactions.writer import TransactionWriter
from tests.contracts.publisher import BATCH_BYTES, Seen, a_cursor
from tests.waiting import wait_until

__all__ = ["CURSORS", "HELD", "OTHER", "PARKED", "OutageContract", "OutageSubject", "cursor_key"]

CURSORS, PARKED, HELD, OTHER = "cursors", "parked", "held", "other"
_SHARDS = 3
_SOURCE = "/shop/orders"
_WORDS = (b"first", b"second", b"third")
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
        """The relay's own writer builds the transactions, so each cursor has its manifest."""
        _recovers(outage, _with_manifest)

    def test_so_are_those_whose_cursors_have_no_manifest(self, outage: OutageSubject) -> None:
        """Such cursors are stored state of format 3."""
        _recovers(outage, _without_manifest)


_Write = Callable[[TransactionWriter, Publisher, Sequence[OutboundRecord], Cursor], None]
"""Commits records and a cursor. The writer numbers the transaction, and sends to the publisher."""


def _recovers(outage: OutageSubject, write: _Write) -> None:
    """Each shard publishes three words, and the outage meets the second.

    The first shard's transaction is aborted and the other two are committed. For the last shard,
    the cursor's marker is missing too.
    """
    ends = []
    for shard in range(_SHARDS):
        publisher, cursor, recovery = _opened(outage, shard)
        assert cursor is None
        write(recovery.writer, publisher, *_transaction(outage, shard, 1))
        publisher.close()

        # A publisher cannot keep a transaction open after its cursor, so the subject sends it.
        recorder = _Recorder(outage.name(CURSORS), shard)
        writer = TransactionWriter(recorder, outage.ports(shard)[2], recovery.guard)
        writer.transaction, writer.tracker = recovery.writer.transaction, recovery.writer.tracker
        write(writer, recorder, *_transaction(outage, shard, 2))
        ends.append(outage.write(shard, recorder.records))

    outage.begin_outage()
    for shard, end in enumerate(ends):
        end(shard > 0)
    outage.end_outage()

    for shard in range(_SHARDS):
        publisher, cursor, recovery = _opened(outage, shard)
        assert cursor == _cursor(outage, shard, 1 if shard == 0 else 2)
        for rows in range(cursor.rows + 1, len(_WORDS) + 1):
            _with_manifest(recovery.writer, publisher, *_transaction(outage, shard, rows))
        publisher.close()
    for topic in (HELD, OTHER):
        seen = [(r.partition, r.value) for r in outage.committed(topic)]
        assert seen == [(shard, word) for shard in range(_SHARDS) for word in _WORDS]


def _with_manifest(
    writer: TransactionWriter, _: Publisher, records: Sequence[OutboundRecord], cursor: Cursor
) -> None:
    assert writer.begin() is None
    assert writer.send(records) is None
    assert writer.commit(cursor) is None


def _without_manifest(
    writer: TransactionWriter,
    publisher: Publisher,
    records: Sequence[OutboundRecord],
    cursor: Cursor,
) -> None:
    assert writer.begin() is None
    assert writer.send(records) is None
    assert publisher.commit(encode_cursor(cursor), [transaction_header(writer.transaction)]) is None
    writer.transaction = writer.transaction.next


class _Recorder:
    """A publisher that collects the records of one transaction, with the cursor as the last."""

    def __init__(self, cursor_topic: str, shard: int) -> None:
        self._cursor_at = (cursor_topic, shard, cursor_key(shard))
        self.records: list[OutboundRecord] = []

    def begin(self) -> None:
        self.records = []

    def send(self, records: Iterable[OutboundRecord]) -> None:
        self.records += records

    def commit(self, cursor: bytes, headers: Sequence[Header], _check: object = None) -> None:
        self.records.append(OutboundRecord(*self._cursor_at, cursor, 1_000, list(headers)))


def _cursor(outage: OutageSubject, shard: int, rows: int) -> Cursor:
    names = map(outage.name, (HELD, OTHER))
    topics = tuple(TopicIdentity(name, "", _SHARDS) for name in names)
    return replace(a_cursor(rows), topics=topics, shard=shard, shards=_SHARDS)


def _opened(
    outage: OutageSubject, shard: int
) -> tuple[Publisher, Cursor | None, TransactionRecovery]:
    """Open a publisher as the relay does; also return the cursor and the finished recovery."""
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
    return publisher, recovered.cursor, recovery


def _facts(names: Iterable[str]) -> dict[str, TopicFacts]:
    return {n: TopicFacts(n, "", _SHARDS, BATCH_BYTES, -1, 2**62, 2**62, False) for n in names}


def _transaction(
    outage: OutageSubject, shard: int, rows: int
) -> tuple[list[OutboundRecord], Cursor]:
    """Return a word for both topics, and the cursor that covers `rows` words with it."""
    headers = [("ce_id", f"key/{rows}"), ("ce_source", _SOURCE)]
    records = [
        OutboundRecord(outage.name(topic), shard, b"key", _WORDS[rows - 1], 1_000, headers)
        for topic in (HELD, OTHER)
    ]
    return records, _cursor(outage, shard, rows)
