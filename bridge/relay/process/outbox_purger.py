"""Purging the outbox beside the relays: a thread and connections of its own, never their lanes.

Whoever runs shard 0 does it, so that the work is done once. Nothing rests on that: two at a time,
or one that was frozen and has a successor, delete only what all readers have released.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

import structlog

from bridge.config import Config
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.model.parking import ParkedEntity
from bridge.errors import BridgeError
from bridge.journals.ports.outbox import Outbox
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import cursor_store, read_parked
from bridge.logs.repeats import LogRateLimiter
from bridge.relay.shard.runtime import Inbox, Runtime, Task

__all__ = ["JournalProgress", "OutboxPurger", "published_by_all"]

_log = structlog.get_logger("bridge.relay")

PERIOD_MS = 10_000.0
"""How often it is looked whether rows can go."""

PATIENCE_MS = 1_000.0
"""How long the end of a purge is waited for; what is left of it the server rolls back."""

QUIET_S = 600.0


@dataclass(frozen=True, slots=True)
class JournalProgress:
    """How far all shards of a journal are.

    Attributes:
        cursor: of the one that is furthest behind.
        parked: the entities that wait, as of that cursor or later.
    """

    cursor: Cursor
    parked: Sequence[ParkedEntity]


def published_by_all(config: Config, journal: str, brokers: Brokers) -> JournalProgress | None:
    """What every shard has committed; None while one has not begun, or their number changes.

    Raises:
        BridgeError: the brokers cannot be asked.
    """
    shards = config.relay.shards
    stores = (cursor_store(config, journal, one, brokers.settings) for one in range(shards))
    cursors = [cursor for store in stores if (cursor := store.latest()) is not None]
    slowest = furthest_behind(cursors)
    if slowest is None or len(cursors) < shards or any(one.resharding for one in cursors):
        return None
    # After the cursors: what was parked before them is in there.
    ledger = read_parked(config, journal, brokers.topics, brokers.settings)
    return JournalProgress(slowest, list(ledger.entities.values()))


class OutboxPurger:
    """Purges while this process runs shard 0; see :class:`bridge.relay.shard.ports.Purger`.

    Args:
        open_outbox: makes the adapter, anew after each failure.
        published: asks the brokers how far all shards are.
    """

    def __init__(
        self,
        open_outbox: Callable[[], Outbox | None],
        published: Callable[[], JournalProgress | None],
        runtime: Runtime,
    ) -> None:
        self._open = open_outbox
        self._outbox: Outbox | None = None
        self._published = published
        self._runtime = runtime
        self._seldom = LogRateLimiter(QUIET_S)
        self._wake: Inbox[tuple[()]] = runtime.inbox()
        self._task: Task | None = None
        self._leads = False
        self._stopping = False

    def lead(self, leads: bool) -> None:
        """See the protocol."""
        self._leads = leads
        if leads and self._task is None:
            self._task = self._runtime.spawn("bridge-purge", self._run)

    def finish(self) -> None:
        """See the protocol."""
        self._leads = True
        self._round()
        self._drop()

    def stop(self) -> None:
        """See the protocol."""
        self._stopping = True
        self._wake.put(())

    def close(self) -> None:
        """See the protocol."""
        self.stop()
        if self._task is not None:
            self._task.join(PATIENCE_MS)

    def _run(self) -> None:
        while self._wake.get(PERIOD_MS) is None:
            if self._leads:
                self._round()
        self._drop()

    def _round(self) -> None:
        try:
            self._outbox = outbox = self._outbox or self._open()
            claim = outbox.claim() if outbox else None
            published = self._published() if claim else None
            if outbox is None or claim is None or published is None:
                return
            outbox.release(claim, published.cursor, published.parked)
            self._purge(outbox)
        except BridgeError as e:  # no event waits for it: it is tried again in the next round
            self._drop()
            if self._seldom.due(e.hint):
                _log.warning("outbox_not_purged", error=e.what, hint=e.hint)

    def _drop(self) -> None:
        outbox, self._outbox = self._outbox, None
        if outbox is not None:
            outbox.close()

    def _purge(self, outbox: Outbox) -> None:
        while self._leads and not self._stopping:
            began_ms = self._runtime.clock_ms()
            if not outbox.purge():
                return
            # Half of the time belongs to others: writers of an SQLite file, the server's disk.
            self._runtime.pause(self._runtime.clock_ms() - began_ms)
