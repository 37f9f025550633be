"""Notices records that readers wait before, though no transaction can be open there any more."""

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
    """Looks at the shard's partitions now and then, beside its transactions.

    Kafka can leave out a partition when it ends a transaction (see
    `bridge.core.relay.missing_markers`). The
    next transaction there would show its records; but in a quiet partition it may never come. A new
    producer puts that right.

    Args:
        limit_ms: longer than a transaction can be open before the brokers end it. One that is taken
            for left open too soon costs a new producer, and nothing else.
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
        self._looked_at_ms = float("-inf")
        self._open: dict[PartitionId, tuple[int, float]] = {}

    def found(self, topics: Sequence[TopicIdentity]) -> UnavailableError | None:
        """What is to be said of a partition that was left open; None: none is known of."""
        now_ms = self._clock_ms()
        if now_ms - self._looked_at_ms < self._limit_ms / 3:
            return None
        self._looked_at_ms = now_ms
        try:
            ends = self._tails.ends(self._shard.places(topics))
        except UnavailableError:
            return None  # a partition without a leader is no reason to hold up the others
        open_ = {place: end.stable for place, end in ends.items() if end.stable < end.end}
        before, self._open = self._open, {}
        for place, offset in open_.items():
            known = before.get(place)
            since_ms = known[1] if known is not None and known[0] == offset else now_ms
            if now_ms - since_ms >= self._limit_ms:
                self._open.clear()  # the new producer gets as much time
                topic, partition = place
                return UnavailableError(
                    f"Kafka: {topic}[{partition}] hides what is behind offset {offset}: it was not "
                    "told how a transaction ended",
                    "nothing is lost; the shard's next producer ends that transaction",
                    code="kafka-open-transaction",
                )
            self._open[place] = (offset, since_ms)
        return None
