"""Detects hanging transactions, which block ``read_committed`` consumers of a partition."""

from collections.abc import Sequence

from bridge.core.model.cursor import TopicIdentity
from bridge.core.model.sharding import Shard
from bridge.errors import UnavailableError
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import TRANSACTION_TIMEOUT_MS
from bridge.relay.shard.ports import PartitionTails
from bridge.relay.shard.runtime import Runtime

__all__ = ["HangingTransactionDetector"]


class HangingTransactionDetector:
    """Periodically checks whether the last stable offset of a shard's partition is stuck.

    Kafka can omit a partition's transaction marker (see `bridge.core.relay.missing_markers`). The
    next transaction there would resolve it, but an idle partition may never get one. Opening a new
    producer fixes it.

    Args:
        limit_ms: must exceed the brokers' transaction time-out. A false alarm only costs a new
            producer.
    """

    def __init__(
        self,
        tails: PartitionTails,
        shard: Shard,
        runtime: Runtime,
        limit_ms: float = 2.0 * TRANSACTION_TIMEOUT_MS,
    ) -> None:
        self._tails = tails
        self._shard = shard
        self._clock_ms = runtime.clock_ms
        self._limit_ms = limit_ms
        self._checked_at_ms = float("-inf")
        self._open: dict[PartitionId, tuple[int, float]] = {}

    def found(self, topics: Sequence[TopicIdentity]) -> UnavailableError | None:
        """Return the error for a hanging transaction in these topics, if one is detected."""
        now_ms = self._clock_ms()
        if now_ms - self._checked_at_ms < self._limit_ms / 3:
            return None
        self._checked_at_ms = now_ms
        try:
            ends = self._tails.ends(self._shard.partitions(topics))
        except UnavailableError:
            return None  # a partition without a leader must not delay the others
        open_ = {tp: end.stable for tp, end in ends.items() if end.stable < end.end}
        before, self._open = self._open, {}
        for tp, offset in open_.items():
            known = before.get(tp)
            since_ms = known[1] if known is not None and known[0] == offset else now_ms
            if now_ms - since_ms >= self._limit_ms:
                self._open.clear()  # give the new producer the full time again
                topic, partition = tp
                return UnavailableError(
                    f"Kafka: {topic}[{partition}] has a hanging transaction at offset {offset}: "
                    "its transaction marker is missing",
                    "nothing is lost; the shard's next producer ends that transaction",
                    code="kafka-open-transaction",
                )
            self._open[tp] = (offset, since_ms)
        return None
