"""The simulated operator, who fixes the cause of parked events and releases them."""

from collections import Counter
from itertools import count

from bridge.core.model.parking import ReleaseRequest
from bridge.core.model.sharding import Shard
from bridge.kafka.admin.topic_settings import TAG_TOPIC_CONFIG
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import encode_request, request_key
from tests.simulation.cluster import PARKED, SimBroker
from tests.simulation.oracle import POISONED, Oracle, topic_of

__all__ = ["Operator"]

_SMALL = {**TAG_TOPIC_CONFIG, "max.message.bytes": "2000"}
_LARGE = 1_048_588
_PERIOD_MS = 5_000.0


class Operator:
    """Creates a topic that is too small for some events, and fixes it at the end of the run.

    Args:
        partitions: of each topic.
    """

    def __init__(
        self, broker: SimBroker, oracle: Oracle, shards: int, partitions: int, counts: Counter[str]
    ) -> None:
        self._broker = broker
        self._oracle = oracle
        self._shards = shards
        self._counts = counts
        self._numbers = count(1)
        self._next_ms = 0.0
        broker.create_topic(topic_of(POISONED), partitions, _SMALL)

    def release(self, now_ms: float) -> None:
        """Fix the topic, and periodically request the release of all parked entities."""
        parked = self._oracle.parked.entities
        if not parked or not self._broker.reachable or now_ms < self._next_ms:
            return
        self._next_ms = now_ms + _PERIOD_MS
        self._broker.set_limit(topic_of(POISONED), _LARGE)
        session = self._broker.init("operator")
        self._broker.begin(session)
        for pid in parked:
            self._counts["released"] += 1
            request = ReleaseRequest(pid, f"request-{next(self._numbers)}", None, "operator", "", 0)
            where = (PARKED, Shard.of(pid, self._shards), request_key(pid))
            self._broker.produce(session, OutboundRecord(*where, encode_request(request), 1, []))
        self._broker.commit(session)
