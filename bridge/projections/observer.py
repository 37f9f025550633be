"""A worker's reports to the service port."""

from collections.abc import Sequence

from bridge.envelope.inbound import Event

__all__ = ["WorkerObserver"]


class WorkerObserver:
    """Receives the events of a worker, in its event loop; it must not block. Ignores them."""

    def committed(self, events: Sequence[Event], duration_s: float) -> None:
        """Take note of a stored offset; `events` is empty when only markers were passed."""

    def failed(self) -> None:
        """Take note of a batch that the handler or the read model refused."""

    def dropped(self, duplicates: int) -> None:
        """Take note of records that had been applied before."""
