"""The membership of a relay that runs all shards itself, without a group."""

from collections.abc import Callable, Collection

from bridge.relay.shard.runtime import Runtime

__all__ = ["StandaloneMembership"]


class StandaloneMembership:
    """Implements :class:`bridge.relay.process.instance.Membership`.

    Args:
        require_alone: raises an error if a relay group is running the shards.
    """

    def __init__(self, shards: int, require_alone: Callable[[], None], runtime: Runtime) -> None:
        self._runtime = runtime
        self._require_alone = require_alone
        self.assigned = frozenset(range(shards))

    def join(self, revoked: Callable[[Collection[int]], None]) -> None:  # noqa: ARG002 - never
        self._require_alone()

    def poll(self, wait_ms: float) -> None:
        self._runtime.pause(wait_ms)

    def has_others(self) -> bool:
        return False

    def close(self) -> None: ...
