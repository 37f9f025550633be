"""The topics of one measurement, as a read_committed consumer sees them."""

import time
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager

from confluent_kafka import Consumer, IsolationLevel, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic, OffsetSpec

from benchmarks.harness.outbox import row_number
from tests.waiting import wait_until

__all__ = ["Topics"]

_LIMIT_S = 60.0


class Topics:
    """Creates topics, and reads their offsets and records.

    Attributes:
        partitions: of all topics, in the order of the lists that the methods return.
    """

    def __init__(self, bootstrap_servers: str, names: Sequence[str], partitions: int) -> None:
        self._settings = {"bootstrap.servers": bootstrap_servers, "log_level": 0}
        self._admin = AdminClient(self._settings)
        self.partitions = [(name, number) for name in names for number in range(partitions)]
        for created in self._admin.create_topics([NewTopic(n, partitions) for n in names]).values():
            created.result(_LIMIT_S)
        wait_until(self._have_leaders, _LIMIT_S, "the new topics have leaders")

    def stable_offsets(self) -> list[int]:
        """Return each partition's last stable offset, with one request per broker."""
        keys = [TopicPartition(*partition) for partition in self.partitions]
        responses = self._admin.list_offsets(
            dict.fromkeys(keys, OffsetSpec.latest()), isolation_level=IsolationLevel.READ_COMMITTED
        )
        return [responses[key].result(_LIMIT_S).offset for key in keys]

    @contextmanager
    def consumer(self, *, report_end: bool = False) -> Iterator[Consumer]:
        """Yield a consumer of all partitions from their start, which never pauses to fetch."""
        settings = {
            "group.id": "benchmark",
            "enable.auto.commit": False,
            "enable.partition.eof": report_end,
            "isolation.level": "read_committed",
            "fetch.queue.backoff.ms": 0,
            "fetch.wait.max.ms": 10 if report_end else 500,
            "socket.nagle.disable": True,
        }
        with closing(Consumer(self._settings | settings)) as consumer:
            consumer.assign([TopicPartition(*partition, 0) for partition in self.partitions])
            yield consumer

    def record_offsets(self, rows: int) -> list[list[int]]:
        """Read all committed records, and return their offsets in each partition.

        Raises:
            RuntimeError: the records are not the first `rows` rows, each exactly once.
        """
        offsets: dict[object, list[int]] = {partition: [] for partition in self.partitions}
        unfinished, numbers = set(offsets), []
        with self.consumer(report_end=True) as consumer:
            deadline = time.monotonic() + _LIMIT_S
            while (unfinished or len(numbers) < rows) and time.monotonic() < deadline:
                for message in consumer.consume(10_000, 0.05):
                    partition = (message.topic(), message.partition())
                    if (error := message.error()) is None:
                        offsets[partition].append(message.offset())
                        numbers.append(row_number(message.value()))
                    elif error.code() == KafkaError._PARTITION_EOF:
                        unfinished.discard(partition)
                    else:
                        raise KafkaException(error)
        if sorted(numbers) != list(range(rows)):
            found = f"{len(numbers):,} records of {len(set(numbers)):,} rows"
            raise RuntimeError(f"the topics have {found}, but {rows:,} rows were written")
        return list(offsets.values())

    def _have_leaders(self) -> bool:
        try:
            self.stable_offsets()
        except KafkaException:
            return False
        return True
