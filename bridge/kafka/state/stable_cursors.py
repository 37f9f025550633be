"""Reads cursors beside a relay that may be running or killed, without waiting for it."""

from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.state.cursors import KafkaCursorStore
from bridge.kafka.state.state_partition import StatePartition

__all__ = ["StableCursorStore"]


class StableCursorStore(KafkaCursorStore):
    """Reads up to the last stable offset, so its cursor may be outdated. Never publish from it."""

    def __init__(self, settings: KafkaSettings, topic: str, partition: int) -> None:
        super().__init__(settings, topic, partition)
        self._log = _StablePartition(settings, topic, partition)


class _StablePartition(StatePartition):
    def span(self, *, stable: bool = True) -> tuple[int, int]:
        return super().span(stable=stable)
