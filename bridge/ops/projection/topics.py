"""The partitions of a projection's topics, as the brokers have them now."""

from collections.abc import Iterator, Mapping

from bridge.config import Config
from bridge.errors import OperatorError, UnavailableError
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.client.brokers import brokers_of
from bridge.projections.spec import ProjectionSpec
from bridge.projections.stores.control import PartitionStart
from bridge.projections.worker.assemble import subscription_of
from bridge.projections.worker.ports import PartitionId
from bridge.reconcile.topics import read_records
from bridge.retry import attempts

__all__ = ["SubscribedTopics"]

_OPEN_TRANSACTION_S = 60.0
"""The broker aborts the transaction of a killed relay after 15 to 25 s."""

_PAUSE_S = 0.05


class SubscribedTopics:
    """A snapshot of a projection's topics; creating it blocks.

    Attributes:
        by_tag: the topics of each tag.
        ids: the ids of the topics that exist.
        missing: the names of the others.
        logs: the first offset and the high watermark of each partition.

    Raises:
        BridgeError: the brokers cannot be queried.
    """

    def __init__(self, projection: ProjectionSpec, config: Config) -> None:
        self._projection = projection
        brokers, subscription = brokers_of(config), subscription_of(projection, config)
        found = brokers.topics.identities(subscription.topics)
        self.by_tag = subscription.topics_by_tag
        self.ids = {name: topic.topic_id for name, topic in found.items()}
        self.missing = sorted(subscription.topics - found.keys())
        partitions = [(name, n) for name, topic in found.items() for n in range(topic.partitions)]
        self._settings, self._subscription = brokers.settings, subscription
        self._reader = LogRangeReader(brokers.settings)
        self.logs = self._reader.ranges(partitions)

    def require_any(self) -> None:
        """Raise `OperatorError` if no topic exists, which suggests a wrong configuration."""
        if not self.ids:
            raise OperatorError(
                f"projection {self._projection.name}: none of its topics exists "
                f"({', '.join(self.missing)}), so nothing could be rebuilt",
                "check its tags, and the configuration's app and brokers",
                code="command-refused",
            )

    def await_stable(self) -> None:
        """Block until the transactions that are open below the high watermarks have ended."""
        for _ in attempts(_OPEN_TRANSACTION_S, _PAUSE_S):
            ends = self._reader.stable_ends(self.logs)
            if not (hidden := [tp for tp, log in self.logs.items() if ends[tp] < log.end]):
                return
        raise UnavailableError(
            "Kafka: a transaction stays open in {}[{}]".format(*hidden[0]),
            "nothing was changed; wait for its time-out or abort it, and run this again",
            code="kafka-open-transaction",
        )

    def starts(self) -> Mapping[PartitionId, PartitionStart]:
        """Return where a rebuild from the topics begins; blocks.

        Raises:
            OperatorError: it would lack events, so the read model must not be emptied.
        """
        name = self._projection.name
        self.require_any()
        if self._projection.start == "now":
            ends = self._reader.stable_ends(self.logs)
            return {tp: PartitionStart(self.ids[tp[0]], end) for tp, end in ends.items()}
        if self._projection.start == "beginning":
            for (topic, partition), how in self._incomplete_partitions():
                raise OperatorError(
                    f"projection {name}: partition {partition} of topic {topic} begins {how}, so "
                    "a rebuilt read model would lack the earlier events",
                    "add --from-journal, or accept the loss with start='earliest-available'",
                    code="command-refused",
                )
        return {tp: PartitionStart(self.ids[tp[0]], log.start) for tp, log in self.logs.items()}

    def _incomplete_partitions(self) -> Iterator[tuple[PartitionId, str]]:
        """Yield those that do not begin with the relay's first record, and how they begin."""
        for tp, log in sorted(self.logs.items()):
            if log.start > 0:
                yield tp, f"at offset {log.start}"
        firsts = {tp: (0, min(1, log.end)) for tp, log in self.logs.items()}
        for record in read_records(self._settings, firsts):
            has_poller = self._subscription.names_of(record.topic).may_hold_foreign_records
            if record.is_foreign or (has_poller and record.sequence_nr is None):
                yield (record.topic, record.partition), "with a record of a poller or of Debezium"
