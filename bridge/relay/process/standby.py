"""A warm standby for a shard that another relay runs, for a fast takeover.

It only saves time. A takeover still fences first, and then reads cursor and heads to the end.
"""

from dataclasses import dataclass

from bridge.errors import BridgeError
from bridge.kafka.produce.transactional import TransactionalPublisher
from bridge.kafka.state.cursors import KafkaCursorStore
from bridge.kafka.state.heads import KafkaHeads
from bridge.logs import get_logger
from bridge.logs.rate_limit import LogRateLimiter
from bridge.relay.shard.runtime import Inbox, Runtime

__all__ = ["ShardClients", "Standby"]

_log = get_logger("bridge.relay")

_PERIOD_MS = 5_000.0
_CLOSE_WAIT_MS = 1_000.0
_QUIET_S = 600.0


@dataclass(frozen=True, slots=True)
class ShardClients:
    """A shard's Kafka clients.

    Attributes:
        heads: the published heads; None for orderings that do not use them.
    """

    publisher: TransactionalPublisher
    cursors: KafkaCursorStore
    heads: KafkaHeads | None


class Standby:
    """Connects the producer without fencing, and tails cursor and heads on its own thread.

    Args:
        batch_bytes: the value that the producer will be opened with.
    """

    def __init__(
        self, shard: int, clients: ShardClients, batch_bytes: int, runtime: Runtime
    ) -> None:
        self._shard = shard
        self._clients = clients
        self._batch_bytes = batch_bytes
        self._connected = self._logged = False
        self._log_limiter = LogRateLimiter(_QUIET_S)
        self._ended: Inbox[tuple[()]] = runtime.inbox()
        self._task = runtime.spawn(f"bridge-standby-{shard}", self._run)

    def take_over(self) -> ShardClients | None:
        """Stop without waiting; return the clients, or None if they are still connecting."""
        self._ended.put(())
        return self._clients if self._connected else None

    def close(self) -> None:
        """Stop, and wait briefly for a request in flight."""
        self._ended.put(())
        self._task.join(_CLOSE_WAIT_MS)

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
                if self._log_limiter.due(e.hint):
                    _log.warning("not_warm", shard=self._shard, error=e.what)

    def _tail(self) -> None:
        """Read cursor and heads, so that an unreadable cursor is reported before a takeover."""
        cursor = self._clients.cursors.latest()
        if self._clients.heads is not None:
            self._clients.heads.tail()
        if cursor is not None and not self._logged:
            self._logged = True
            _log.info("warm", shard=self._shard, owner=cursor.owner, rows=cursor.rows)
