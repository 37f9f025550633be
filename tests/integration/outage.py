"""A partition outage on three real brokers while transactions complete.

Kafka 4.3 and 4.4 then write no transaction marker to those partitions (KAFKA-20734); other versions
write it when a leader is back.
"""

from collections.abc import Callable, Sequence

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.choice import chosen_publisher
from bridge.kafka.produce.open_transactions import KafkaTails
from bridge.kafka.produce.transactional import TransactionalPublisher
from bridge.kafka.state.cursors import KafkaCursorStore
from bridge.records.outbound import OutboundRecord
from tests.contracts.missing_markers import (
    CURSORS,
    HELD,
    OTHER,
    PARKED,
    OutageSubject,
    cursor_key,
)
from tests.contracts.publisher import BATCH_BYTES, Seen
from tests.kafka.test_contract import read_committed
from tests.services import KafkaBroker
from tests.waiting import wait_until

__all__ = ["RealOutage"]

_STRUCK, _SAFE = 3, 1


class RealOutage(OutageSubject):
    """One broker of three holds the only replica of the affected partitions.

    Args:
        app: first part of all names.
    """

    def __init__(self, cluster: KafkaBroker, app: str) -> None:
        self._app = app
        self._cluster = cluster
        self._settings = KafkaSettings(cluster.bootstrap_servers, {})
        self._admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
        nodes = {topic: [[_SAFE]] * 3 for topic in (PARKED, OTHER)}
        nodes |= {HELD: [[_STRUCK]] * 3, CURSORS: [[_SAFE], [_SAFE], [_STRUCK]]}
        kept = {"retention.ms": "-1"}  # the records' timestamps are old
        new = [
            NewTopic(self.name(t), 3, replica_assignment=at, config=kept) for t, at in nodes.items()
        ]
        for future in self._admin.create_topics(new).values():
            future.result(30)
        self._cluster.wait_until_ready()

    def name(self, topic: str) -> str:
        return f"{self._app}--{topic}"

    def ports(self, shard: int) -> tuple[TransactionalPublisher, KafkaCursorStore, KafkaTails]:
        settings, cursors = self._settings, self.name(CURSORS)
        default = chosen_publisher("auto", settings)
        publisher = default(settings, self._id(shard), cursors, shard, cursor_key(shard))
        return publisher, KafkaCursorStore(settings, cursors, shard), KafkaTails(settings)

    def write(self, shard: int, records: Sequence[OutboundRecord]) -> Callable[[bool], None]:
        # It stays open while a broker is killed and others are elected.
        patient = {"transaction.timeout.ms": 300_000}
        producer = Producer(self._settings.producer(self._id(shard), BATCH_BYTES) | patient)
        producer.init_transactions(30)
        producer.begin_transaction()
        for topic, partition, key, value, _, headers in records:
            producer.produce(topic, value, key, partition, headers=list(headers))
        assert producer.flush(30) == 0

        def end(commits: bool) -> None:
            (producer.commit_transaction if commits else producer.abort_transaction)(30)

        return end

    def begin_outage(self) -> None:
        self._cluster.kill(_STRUCK)
        wait_until(lambda: self._leaders() == {-1}, 60, "partitions without a leader")

    def end_outage(self) -> None:
        self._cluster.start(_STRUCK)

    def committed(self, topic: str) -> list[Seen]:
        return read_committed(self._cluster.bootstrap_servers, self.name(topic))

    def _id(self, shard: int) -> str:
        return self.name(str(shard))

    def _leaders(self) -> set[int]:
        name = self.name(HELD)
        partitions = self._admin.list_topics(name, 30).topics[name].partitions
        return {partition.leader for partition in partitions.values()}
