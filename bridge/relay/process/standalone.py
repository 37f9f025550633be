"""Membership of a relay that shares its journal with nobody: all shards are its own."""

from collections.abc import Callable, Collection

from bridge.relay.shard.runtime import Runtime

__all__ = ["StandaloneMembership"]


class StandaloneMembership:
    """See :class:`bridge.relay.process.instance.Membership`.

    Args:
        shards: how many the journal has.
        require_alone: raises an error if others share them out.
    """

    def __init__(self, shards: int, require_alone: Callable[[], None], runtime: Runtime) -> None:
        self._runtime = runtime
        self._require_alone = require_alone
        self.assigned = frozenset(range(shards))

    def join(self, revoked: Callable[[Collection[int]], None]) -> None:  # noqa: ARG002 - never
        """See the protocol."""
        self._require_alone()

    def poll(self, wait_ms: float) -> None:
        """See the protocol."""
        self._runtime.pause(wait_ms)

    def has_others(self) -> bool:
        """See the protocol."""
        return False

    def close(self) -> None:
        """See the protocol."""
