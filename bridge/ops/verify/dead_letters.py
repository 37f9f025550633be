"""Find events that were once parked: an operator may have corrected their outbox copies."""

from bridge.kafka.client.brokers import Brokers
from bridge.ops.verify.spill import TempDatabase
from bridge.ops.verify.topics import read_offset_ranges, read_records

__all__ = ["DeadLetters"]

_TABLE = "CREATE TABLE letters (pid BLOB, seq INTEGER, PRIMARY KEY (pid, seq)) WITHOUT ROWID;"


class DeadLetters(TempDatabase):
    """The event keys in a dead-letter topic, loaded on the first lookup."""

    def __init__(self, brokers: Brokers, topic: str) -> None:
        super().__init__(_TABLE)
        self._brokers = brokers
        self._topic = topic
        self._loaded = False

    def has(self, persistence_id: bytes, sequence_nr: int) -> bool:
        """Return whether the topic has a dead letter of this event."""
        if not self._loaded:
            self._load()
        key = (persistence_id, sequence_nr)
        return bool(self._rows("SELECT 1 FROM letters WHERE pid = ? AND seq = ?", key))

    def _load(self) -> None:
        settings, found = self._brokers.settings, self._brokers.topics.facts([self._topic])
        spans = read_offset_ranges(
            settings, {name: facts.partitions for name, facts in found.items()}
        )
        keys = ((letter.key, letter.sequence_nr) for letter in read_records(settings, spans))
        self._insert("INSERT OR IGNORE INTO letters VALUES (?, ?)", keys)
        self._loaded = True
