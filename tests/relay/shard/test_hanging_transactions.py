"""Hanging transactions in an idle partition, on the in-memory broker."""

from types import SimpleNamespace
from typing import cast

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.sharding import Shard
from bridge.errors import UnavailableError
from bridge.records.outbound import OutboundRecord
from bridge.relay.shard.hanging_transactions import HangingTransactionDetector
from bridge.relay.shard.ports import PartitionTails
from bridge.relay.shard.runtime import Runtime
from tests.doubles.kafka.broker import MemoryBroker
from tests.doubles.kafka.open_transactions import MemoryTails

_TOPICS = [TopicIdentity("shop.a", "", 2)]
_LIMIT_MS = 30_000


class _Harness:
    """A broker with one topic, of whose partitions shard 1 has the second, and a clock."""

    def __init__(self) -> None:
        self.broker = MemoryBroker(transaction_timeout_ms=float("inf"))
        self.broker.create_topic("shop.a", 2, {})
        self.now_ms = 0.0
        runtime = cast(Runtime, SimpleNamespace(clock_ms=lambda: self.now_ms))
        self.hanging = HangingTransactionDetector(
            MemoryTails(self.broker), Shard(1, 2), runtime, _LIMIT_MS
        )

    def publish(self, partition: int, *, marked: bool) -> None:
        """Commit a record."""
        session = self.broker.init(f"id-{partition}")
        self.broker.begin(session)
        self.broker.produce(session, OutboundRecord("shop.a", partition, b"key", b"1", 1, []))
        self.broker.lead("shop.a", partition, led=marked)
        self.broker.commit(session)
        self.broker.lead("shop.a", partition, led=True)

    def finds(self, within_ms: int) -> bool:
        """Return whether a hanging transaction is detected, checking every 3 s."""
        until_ms = self.now_ms + within_ms
        while self.now_ms < until_ms:
            self.now_ms += 3_000
            if self.hanging.found(_TOPICS) is not None:
                return True
        return False


def test_a_missing_commit_marker_is_detected_in_an_idle_partition() -> None:
    harness = _Harness()
    harness.publish(1, marked=False)
    assert not harness.finds(_LIMIT_MS)
    assert harness.finds(_LIMIT_MS)


def test_unresponsive_brokers_do_not_delay_the_relay() -> None:
    class Silent:
        def ends(self, _: object) -> None:
            raise UnavailableError("no leader", "wait")

    runtime = cast(Runtime, SimpleNamespace(clock_ms=lambda: 0.0))
    assert (
        HangingTransactionDetector(cast(PartitionTails, Silent()), Shard(0, 1), runtime).found(
            _TOPICS
        )
        is None
    )


def test_partitions_of_others_and_transactions_one_after_the_other_are_left_alone() -> None:
    harness = _Harness()
    harness.publish(0, marked=False)
    for _ in range(20):
        harness.publish(1, marked=False)  # the next transaction's marker makes it visible
        assert not harness.finds(6_000)
        harness.publish(1, marked=True)
