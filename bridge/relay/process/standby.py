"""What a relay keeps ready for a shard that another one runs, so that it can take over at once.

It only saves time. Whoever takes over fences first and then reads cursor and heads to the end.
"""

from dataclasses import dataclass

import structlog

from bridge.errors import BridgeError
from bridge.kafka.produce.publisher import KafkaPublisher
from bridge.kafka.state.cursors import KafkaCursorStore
from bridge.kafka.state.heads import KafkaHeads
from bridge.logs.repeats import LogRateLimiter
from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["ShardClients", "Standby"]

_log = structlog.get_logger("bridge.relay")

_PERIOD_MS = 5_000.0
_PATIENCE_MS = 1_000.0
_QUIET_S = 600.0


@dataclass(frozen=True, slots=True)
class ShardClients:
    """A shard's side of Kafka.

    Attributes:
        heads: what is published of its entities; None where the cursor says that.
    """

    publisher: KafkaPublisher
    cursors: KafkaCursorStore
    heads: KafkaHeads | None


class Standby:
    """Connects the producer without fencing anybody, and tails cursor and heads, on its own task.

    Args:
        batch_bytes: as the producer will be opened with.
    """

    def __init__(
        self, shard: int, clients: ShardClients, batch_bytes: int, runtime: Runtime
    ) -> None:
        self._shard = shard
        self._clients = clients
        self._batch_bytes = batch_bytes
        self._connected = self._said = False
        self._seldom = LogRateLimiter(_QUIET_S)
        self._ended: Inbox[tuple[()]] = runtime.inbox()
        self._task = runtime.spawn(f"bridge-standby-{shard}", self._run)

    def take_over(self) -> ShardClients | None:
        """End, without waiting; the clients, unless the producer is still being connected."""
        self._ended.put(())
        return self._clients if self._connected else None

    def close(self) -> None:
        """End, and give a request that is under way some time."""
        self._ended.put(())
        self._task.join(_PATIENCE_MS)

    def _run(self) -> None:
        wait_ms = 0.0
        while self._ended.get(wait_ms) is None:
            wait_ms = _PERIOD_MS
            try:
                if self._connected:
                    self._tail()
                else:
                    self._clients.publisher.warm(self._batch_bytes)
                    self._connected, wait_ms = True, 0.0
            except BridgeError as e:
                if self._seldom.due(e.hint):
                    _log.warning("not_warm", shard=self._shard, error=e.what)

    def _tail(self) -> None:
        """A cursor that this relay could not read is named now, not when it is needed."""
        cursor = self._clients.cursors.latest()
        if self._clients.heads is not None:
            self._clients.heads.tail()
        if cursor is not None and not self._said:
            self._said = True
            _log.info("warm", shard=self._shard, owner=cursor.owner, rows=cursor.rows)
