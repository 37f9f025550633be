"""Releases what bridge keeps in the database until it is published: copies, or retained WAL.

With the trigger it purges the copy table, and with `wal` it advances the slot. The application's
outbox table is left to `clean_up`. It has its own thread and connections, so that publishing never
waits for it.

The owner of shard 0 purges, to avoid duplicate work. Correctness does not depend on that: two
purgers at once, or a frozen one that has been replaced, delete only rows that all readers have
released.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Protocol, runtime_checkable

from bridge.config import Config
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.model.parking import ParkedEntity
from bridge.errors import BridgeError
from bridge.journals.ports.outbox import KeyedOutbox, Outbox
from bridge.journals.ports.seal import SealedError
from bridge.kafka.client.brokers import Brokers
from bridge.kafka.factory import cursor_store, read_parked
from bridge.logs import get_logger
from bridge.relay.process.purger_thread import PurgerThread
from bridge.relay.shard.runtime import Runtime

__all__ = ["JournalProgress", "OutboxPurger", "published_by_all"]

_log = get_logger("bridge.relay")

PERIOD_MS = 10_000.0
"""How often to check for rows to purge."""

HELD_MS = 2_000.0
"""How often to check whether a held outbox is urgent."""

URGENT_MS = 1_000.0
"""The pause between two rounds while it is."""

FORGET_PAUSE = 100
"""The pause after a search for keys to forget, as a multiple of its duration."""


@runtime_checkable
class _HeldOutbox(Protocol):
    """An outbox that has to look used while a relay runs, as a replication slot does."""

    def hold(self) -> None: ...

    def is_urgent(self) -> bool: ...


@dataclass(frozen=True, slots=True)
class JournalProgress:
    """The progress of all shards of a journal.

    Attributes:
        cursor: the slowest shard's cursor.
        parked: the parked entities, as of that cursor or later.
        discarded: persistence id and sequence number of the discarded events, as of the same time.
    """

    cursor: Cursor
    parked: Sequence[ParkedEntity]
    discarded: Sequence[tuple[str, int]] = ()


def published_by_all(config: Config, journal: str, brokers: Brokers) -> JournalProgress | None:
    """Return the progress of all shards; None if one has no cursor, or all cursors are changing.

    Raises:
        BridgeError: the brokers cannot be queried.
    """
    shards = config.relay.shards
    stores = (cursor_store(config, journal, shard, brokers.settings) for shard in range(shards))
    cursors = [cursor for store in stores if (cursor := store.latest()) is not None]
    slowest = furthest_behind(cursors)
    if slowest is None or len(cursors) < shards or any(cursor.resharding for cursor in cursors):
        return None
    if any(cursor.identity.timeline != slowest.identity.timeline for cursor in cursors):
        return None  # a shard has not passed a switch-over, and its position may mean nothing here
    # Read after the cursors, so that it includes everything parked before them.
    ledger = read_parked(config, journal, brokers.topics, brokers.settings)
    return JournalProgress(slowest, list(ledger.entities.values()), list(ledger.discarded))


class OutboxPurger(PurgerThread):
    """Purges while this process runs shard 0; see :class:`bridge.relay.shard.ports.Purger`.

    Args:
        open_outbox: creates the outbox adapter; called again after each failure.
        published: fetches the progress of all shards from Kafka.
    """

    def __init__(
        self,
        open_outbox: Callable[[], Outbox | None],
        published: Callable[[], JournalProgress | None],
        runtime: Runtime,
    ) -> None:
        super().__init__("bridge-purge", runtime)
        self._open = open_outbox
        self._outbox: Outbox | None = None
        self._published = published
        self._pause_ms = PERIOD_MS
        self._due_ms = self._forget_ms = 0.0
        self._is_urgent = self._is_retry = False

    def finish(self) -> None:
        self._leads = self._is_retry = True  # no further round follows
        self._attempt(self._round)
        self._drop()

    def _run(self) -> None:
        self._due_ms = self._runtime.clock_ms() + PERIOD_MS
        while not self._stopping:
            if self._leads:
                self._attempt(self._hold)
            else:
                self._drop()
            if self._wake.get(self._pause_ms) is None and self._leads:
                self._attempt(self._round_if_due)
        self._drop()

    def _attempt(self, step: Callable[[Outbox], None]) -> None:
        try:
            self._outbox = outbox = self._outbox or self._open()
            if outbox is not None:
                step(outbox)
        except BridgeError as e:
            self._drop()
            self._warn(e)

    def _hold(self, outbox: Outbox) -> None:
        if isinstance(outbox, _HeldOutbox):
            self._pause_ms = min(PERIOD_MS, URGENT_MS if self._is_urgent else HELD_MS)
            outbox.hold()

    def _round_if_due(self, outbox: Outbox) -> None:
        if isinstance(outbox, _HeldOutbox):
            self._is_urgent, now_ms = outbox.is_urgent(), self._runtime.clock_ms()
            if not self._is_urgent and now_ms < self._due_ms:
                return
            self._due_ms = now_ms + PERIOD_MS
        self._round(outbox)

    def _round(self, outbox: Outbox) -> None:
        if (checkpoint := outbox.checkpoint()) is None:
            self._forget(outbox)  # the application may delete rows at any time
            self._is_retry = False
            return
        try:
            published = self._published()
        except BridgeError as e:  # the outbox is intact, and stays held
            self._warn(e)
            return
        if published is None:
            return
        try:
            outbox.release(checkpoint, published.cursor, published.parked)
        except BridgeError as e:
            if e.code != "database-changed" or not self._is_outdated(published.cursor):
                raise
            self._drop()
            return
        self._repeat(outbox.purge)
        self._forget(outbox)
        self._is_retry = False

    def _is_outdated(self, cursor: Cursor) -> bool:
        """The database keeps two witnesses, and a relay may replace both during a slow round."""
        now = self._published()
        return now is None or now.cursor.identity != cursor.identity

    def _warn(self, error: BridgeError) -> None:
        if isinstance(error, SealedError):  # there is no slot to advance
            return
        if self._should_warn(error, is_retry=self._is_retry):
            _log.warning("outbox_not_purged", error=error.what, hint=error.hint)
        self._is_retry = True

    def _drop(self) -> None:
        outbox, self._outbox, self._is_urgent = self._outbox, None, False
        if outbox is not None:
            outbox.close()

    def _forget(self, outbox: Outbox) -> None:
        clock_ms = self._runtime.clock_ms

        def timed(keyed: KeyedOutbox) -> bool:
            began_ms = clock_ms()
            try:
                return keyed.forget()
            finally:
                self._forget_ms = clock_ms() + (clock_ms() - began_ms) * FORGET_PAUSE

        if isinstance(outbox, KeyedOutbox) and clock_ms() >= self._forget_ms:
            self._repeat(partial(timed, outbox))

    def _repeat(self, step: Callable[[], bool]) -> None:
        """Run a step until it returns False."""
        while self._leads and not self._stopping:
            began_ms = self._runtime.clock_ms()
            if not step():
                return
            # Leave half of the time to others: SQLite's writers, or the server's disk.
            self._runtime.pause(self._runtime.clock_ms() - began_ms)
