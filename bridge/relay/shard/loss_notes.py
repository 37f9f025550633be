"""Commit a note of the rows that a shard leaves out, no later than the cursor that passes them."""

import threading
from collections.abc import Sequence

from bridge.core.model.losses import LossCause
from bridge.kafka.client.offsets import PartitionId
from bridge.records.lost_events import given_up_note
from bridge.records.outbound import SEND_TIME, OutboundRecord
from bridge.records.parked_codec import note_key

__all__ = ["LossNotes"]

_REPEAT_MS = 60_000
"""Every page may have such rows, so a cause is noted at most this often.

`bridge acknowledge` restarts the shards, so the first loss after it is always noted.
"""


class LossNotes:
    """The notes that a shard has yet to commit. Any thread may add one.

    Args:
        partition: the shard's partition of the parked topic.
    """

    def __init__(self, partition: PartitionId) -> None:
        self._partition = partition
        self._lock = threading.Lock()
        self._pending: dict[LossCause, int] = {}
        self._sent: dict[LossCause, int] = {}
        self._committed: dict[LossCause, int] = {}

    @property
    def are_pending(self) -> bool:
        """Whether a note waits for a transaction."""
        return bool(self._pending)

    def add(self, cause: LossCause, at_ms: int) -> None:
        """Queue a note; call it before a transaction can pass the rows."""
        with self._lock:
            if cause not in self._committed or at_ms - self._committed[cause] >= _REPEAT_MS:
                self._pending[cause] = at_ms

    def records(self) -> Sequence[OutboundRecord]:
        """Return the records for the open transaction. They stay queued until `committed`."""
        with self._lock:
            self._sent = dict(self._pending)
        topic, shard = self._partition
        return [
            OutboundRecord(topic, shard, note_key(name), value, SEND_TIME, [])
            for cause, at_ms in self._sent.items()
            for name, value in given_up_note(cause, at_ms, shard).items()
        ]

    def committed(self) -> None:
        """Drop the notes that the last `records` has returned."""
        with self._lock:
            self._committed |= self._sent
            self._pending = {c: at for c, at in self._pending.items() if c not in self._sent}
