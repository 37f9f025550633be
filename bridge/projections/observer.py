"""The hooks through which a worker reports to the service port."""

from collections.abc import Sequence

from bridge.envelope.inbound import Event

__all__ = ["WorkerObserver"]


class WorkerObserver:
    """A no-op base class. Its methods run in the worker's event loop and must not block."""

    def committed(self, events: Sequence[Event], duration_s: float) -> None:
        """Record a stored offset. `events` is empty if only transaction markers were skipped."""

    def failed(self) -> None:
        """Record a batch that failed in the handler or the read model."""

    def dropped(self, duplicates: int) -> None:
        """Record duplicates that were dropped."""
