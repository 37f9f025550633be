"""Reads and writes the pauses of a journal, in partition 0 of its parked topic."""

from collections.abc import Iterable

from confluent_kafka import KafkaException

from bridge.clock import wall_clock_ms
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.errors import to_bridge_error
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.state.parked import write_requests
from bridge.kafka.state.state_partition import StatePartition
from bridge.records.parked_codec import PAUSE_KEY_PREFIX
from bridge.records.pause_codec import Pause, decode_pause, encode_pause, pause_key

__all__ = ["KafkaPauses"]


class KafkaPauses:
    """The pauses of one journal; not thread-safe. All methods raise `BridgeError`.

    Pauses are written outside transactions and read as ``read_uncommitted``, so the open
    transaction of a killed relay does not hide them.

    Attributes:
        last_offset: of the last record that set or ended a pause; -1 without one.
    """

    def __init__(self, settings: KafkaSettings, topics: KafkaTopics, topic: str) -> None:
        self._settings = settings
        self._topics = topics
        self._topic = topic
        self._log = StatePartition(settings, topic, 0, committed_only=False)
        self._found: dict[bytes, bytes] = {}
        self._next = 0
        self._exists = False
        self.last_offset = -1

    def topic_exists(self) -> bool:
        """Return whether the parked topic exists. No relay can publish without it."""
        self._exists = self._exists or self.partitions() > 0
        return self._exists

    def partitions(self) -> int:
        """Return the topic's partition count, which is at least the journal's number of shards."""
        return self._topics.partition_count(self._topic)

    def read(self) -> list[Pause]:
        """Return all pauses, expired ones too, in the order in which they were first written."""
        if self.topic_exists():
            try:
                self._read_new()
            except KafkaException as e:
                self._exists = False
                raise to_bridge_error(e, f"reading the pauses in {self._log.display_name}") from e
        return [decode_pause(value) for value in self._found.values()]

    def active(self) -> list[Pause]:
        """Return the pauses that are in force, in the order of `read`."""
        return [pause for pause in self.read() if pause.is_active(wall_clock_ms())]

    def write(self, pause: Pause) -> None:
        """Set or renew a pause."""
        write_requests(
            self._settings, self._topic, 0, [(pause_key(pause.name), encode_pause(pause))]
        )

    def remove(self, names: Iterable[str]) -> None:
        """End the pauses with these names."""
        if tombstones := [(pause_key(name), None) for name in names]:
            write_requests(self._settings, self._topic, 0, tombstones)

    def _read_new(self) -> None:
        begin, end = self._log.span()
        if end < self._next:  # the topic was recreated
            self._found, self._next = {}, 0
        if (start := max(begin, self._next)) < end:
            with self._log.reader() as records:
                for record in records(start, end):
                    if record.key is not None and record.key.startswith(PAUSE_KEY_PREFIX):
                        self.last_offset = record.offset
                        if record.value is None:
                            self._found.pop(record.key, None)
                        else:
                            self._found[record.key] = record.value
        self._next = end
