"""Records that a quiet partition would hide for ever, on the broker in memory."""

from types import SimpleNamespace
from typing import cast

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.sharding import Shard
from bridge.envelope.records import OutboundRecord
from bridge.errors import UnavailableError
from bridge.kafka.memory.broker import MemoryBroker
from bridge.kafka.memory.open_transactions import MemoryTails
from bridge.relay.shard.hanging_transactions import HangingTransactionDetector
from bridge.relay.shard.ports import PartitionTails
from bridge.relay.shard.runtime import Runtime

_TOPICS = [TopicIdentity("shop.a", "", 2)]
_LIMIT_MS = 30_000


class _Desk:
    """A broker with one topic, of whose partitions shard 1 has the second, and a clock."""

    def __init__(self) -> None:
        self.broker = MemoryBroker(transaction_timeout_ms=float("inf"))
        self.broker.create_topic("shop.a", 2, {})
        self.now_ms = 0.0
        runtime = cast(Runtime, SimpleNamespace(clock_ms=lambda: self.now_ms))
        self.left_open = HangingTransactionDetector(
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
        """Whether a partition is found that was left open, looking every 3 s."""
        until_ms = self.now_ms + within_ms
        while self.now_ms < until_ms:
            self.now_ms += 3_000
            if self.left_open.found(_TOPICS) is not None:
                return True
        return False


def test_a_commit_that_its_partition_did_not_learn_of_is_found_though_nothing_follows() -> None:
    desk = _Desk()
    desk.publish(1, marked=False)
    assert not desk.finds(_LIMIT_MS)
    assert desk.finds(_LIMIT_MS)


def test_brokers_that_do_not_answer_do_not_hold_up_the_relay() -> None:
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
    desk = _Desk()
    desk.publish(0, marked=False)
    for _ in range(20):
        desk.publish(1, marked=False)  # shown by the next one, as that is marked
        assert not desk.finds(6_000)
        desk.publish(1, marked=True)
