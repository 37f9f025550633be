"""Keeps a relay out of its group while the journal is paused, or while it could not take over.

The gate protects availability only. A relay that passes it wrongly is still fenced, and each shard
still checks its cursor before it publishes.
"""

import threading
import time
from collections.abc import Callable, Iterator
from concurrent import futures
from contextlib import contextmanager
from typing import Final

from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.errors import BridgeError, ErrorCode, FencedError, PausedError
from bridge.kafka.client.brokers import Brokers, brokers_of
from bridge.kafka.client.lifecycle import in_background
from bridge.kafka.consume.membership import GroupInspector
from bridge.kafka.factory import pause_store, relay_group
from bridge.kafka.state.pauses import KafkaPauses
from bridge.logs import get_logger
from bridge.records.pause_codec import Pause
from bridge.relay.factory import require_no_running_relays
from bridge.relay.outages import OutageClassifier
from bridge.relay.process.takeover_check import TakeoverCheck
from bridge.relay.shard.observer import InstanceReport

__all__ = ["PauseGate", "RelayGate"]

_MISMATCHES: Final[tuple[ErrorCode, ...]] = (
    "routing-changed",
    "format-changed",
    "shards-mismatch",
    "ordering-changed",
)
_REFUSALS: Final[tuple[ErrorCode, ...]] = (
    *_MISMATCHES,
    "change-unfinished",
    "database-changed",
    "state-unreadable",
)
"""The errors of a relay that cannot go on from the cursors, while another relay may."""

_MIN_PERIOD_S = 1.0
_STOP_CHECK_S = 0.05

_log = get_logger("bridge.relay")

_PERIOD_S = 0.5
_RETRY_S = 5.0
_FIRST_READ_S = 2.0
"""How long the start waits for the first read. The relay reports an outage by itself."""

_END_S = 0.5


class PauseWatch:
    """Polls the pauses on its own thread.

    Args:
        open_store: called again after a failure, for the current credentials.
        on_change: called when a pause has begun or ended, even between two polls.

    Attributes:
        pause: the oldest pause in force, as of the last read.
        seen: whether a pause was in force at some time since the start.
    """

    def __init__(
        self, open_store: Callable[[], KafkaPauses], on_change: Callable[[], None] = lambda: None
    ) -> None:
        self._open_store = open_store
        self._on_change = on_change
        self._store: KafkaPauses | None = None
        self._lock = threading.Lock()
        self._last_offset: int | None = None
        self.pause: Pause | None = None
        self.seen = False

    @contextmanager
    def running(self) -> Iterator[None]:
        """Poll while the block runs."""
        stop, tried = threading.Event(), threading.Event()
        thread = threading.Thread(
            target=self._poll, args=(stop, tried), name="bridge-pauses", daemon=True
        )
        thread.start()
        try:
            tried.wait(_FIRST_READ_S)
            yield
        finally:
            stop.set()
            thread.join(_END_S)

    def reconnect(self) -> None:
        """Make the next read use new clients; waits for a read in progress."""
        with self._lock:
            self._store = None

    def refresh(self) -> Pause | None:
        """Read the pauses now, and return `pause`; thread-safe. Raises `BridgeError`."""
        with self._lock:
            store, self._store = self._store or self._open_store(), None
            stored = store.read()
            self._store = store
            now_ms = wall_clock_ms()
            before = self.pause
            self.pause = next((pause for pause in stored if pause.is_active(now_ms)), None)
            expired = (pause.name for pause in stored if not pause.is_active(now_ms))
            if before is not None and before.name in expired:
                _log.warning("pause_expired", by=before.by, reason=before.reason)
            written = self._last_offset not in (None, store.last_offset)
            self._last_offset = store.last_offset
            if (before is None) != (self.pause is None) or (written and self.pause is None):
                self.seen = True
                self._on_change()
            return self.pause

    def _poll(self, stop: threading.Event, tried: threading.Event) -> None:
        works = False
        while not stop.is_set():
            try:
                self.refresh()
                works = True
            except BridgeError as e:
                if works and not stop.is_set():
                    _log.warning("pauses_unreadable", code=e.code, error=e.what)
                works = False
            tried.set()
            stop.wait(_PERIOD_S if works else _RETRY_S)


class PauseGate:
    """The `Gate` of a relay without a group: it only observes pauses.

    Args:
        config: returns the current configuration.
        on_change: see `PauseWatch`.
    """

    def __init__(
        self,
        config: Callable[[], Config],
        journal: str,
        on_change: Callable[[], None] = lambda: None,
    ) -> None:
        self._config = config
        self._journal = journal
        self.pauses = PauseWatch(lambda: pause_store(config(), journal), on_change)

    def admit(self) -> None:
        self.require_unpaused()

    def require_unpaused(self) -> None:
        self.pauses.refresh()
        self.watch(None)

    def watch(self, report: InstanceReport | None) -> None:  # noqa: ARG002
        if (pause := self.pauses.pause) is not None:
            raise PausedError(
                f"journal {self._journal} is paused {pause}",
                "wait until that command has ended"
                if pause.expires_at_ms
                else "run `bridge resume` first",
            )

    def must_leave(self, error: BridgeError, has_others: Callable[[], bool]) -> bool:  # noqa: ARG002
        return False


class RelayGate(PauseGate):
    """The `Gate` of a group member, shared by all instances of its process.

    A relay that is alone just tries its shards, which know more than a read-only check.

    Attributes:
        refusal: the error with which the gate has ended the last instance, if it did.
        verified: its configuration and its database have matched the cursors at some time.
        stands_by: the last query of the coordinator has listed this relay as a standby.
        outage: why this standby could not take over now, if only its check shows that.
    """

    def __init__(
        self, config: Callable[[], Config], journal: str, on_change: Callable[[], None]
    ) -> None:
        super().__init__(config, journal, on_change)
        self.refusal: BridgeError | None = None
        self.outage: BridgeError | None = None
        self._reanchors = config().relay.on_database_change == "reanchor"
        self._period_s = max(_MIN_PERIOD_S, config().service.check_interval_ms / 1000)
        self._interrupted = False
        self._checking: futures.Future[None] | None = None
        self._check_at_s = 0.0
        self._owner = ""
        self._clients: tuple[Config, GroupInspector, Brokers] | None = None
        self.verified = self.stands_by = False
        # The database did not match while other relays may have been working with another one. The
        # url may be wrong, so this relay gets no shard, and never re-anchors, until it matches.
        self._suspect = False

    def interrupt(self) -> None:
        """Make all waits end; safe in a signal handler."""
        self._interrupted = True

    def wait_for(self, call: Callable[[], None], tick: Callable[[], None] = lambda: None) -> None:
        """Run `call` on another thread, so that a silent server does not delay `interrupt`."""
        future = in_background(call)
        while not self._interrupted:
            tick()
            if futures.wait([future], _STOP_CHECK_S).done:
                return future.result()
        return None

    def reset(self, owner: str) -> None:
        """Prepare for a new instance, with this name in the group."""
        self._owner, self.stands_by, self.outage = owner, False, None
        self.refusal, self._checking, self._check_at_s = None, None, 0.0

    def admit(self) -> None:
        try:
            self.wait_for(self._admit)
        except BridgeError as error:
            if error.code in (*_REFUSALS, "journal-unfit"):
                self.refusal = error.detached()
            raise

    def watch(self, report: InstanceReport | None) -> None:
        super().watch(report)
        if report is None:
            return
        if not report.shards:
            self._watch_standby()
            return
        self._checking, self.stands_by, self.outage = None, False, None
        if any(shard.claimed for shard in report.shards.values()):
            self.verified = True

    def must_leave(self, error: BridgeError, has_others: Callable[[], bool]) -> bool:
        if self._reanchors and error.code == "database-changed":
            return True
        return error.code in _REFUSALS and has_others()

    def is_alone(self) -> bool:
        """Return whether no other relay is in the group; True if that is unknown."""
        try:
            # By leaving, this relay has just made the others rebalance.
            members = self._kept_clients()[1].settled_members()
        except BridgeError:
            return True
        return all(member.owner == self._owner for member in members)

    def problem_in_pause(self) -> BridgeError | None:
        """Return why this relay could not go on after the pause, if anything is known.

        A relay that has worked ignores its database, which may be the subject of the maintenance.
        """
        try:
            self.wait_for(self._check_in_pause)
        except BridgeError as error:
            if not self.verified or error.code in _MISMATCHES:
                return error.detached()
        return None

    def _check_in_pause(self) -> None:
        *_, brokers = self._kept_clients()
        self._check(database=not self.verified, installation=not self.verified, brokers=brokers)

    def _admit(self) -> None:
        self.require_unpaused()
        config, journal = self._config(), self._journal
        if self._suspect or relay_group(config, journal).members() != []:
            was_suspect = self._suspect
            try:
                return self._check(database=True, installation=not self.verified)
            except BridgeError as error:
                may_reanchor = self._reanchors and error.code == "database-changed"
                if was_suspect or not may_reanchor or not self._others_leave():
                    raise
            self._suspect = False
            return self.require_unpaused()
        return self._check(database=False) if self.pauses.seen else None

    def _others_leave(self) -> bool:
        """Return whether the group empties: its members were killed, or have failed as well."""
        config = self._config()
        try:
            require_no_running_relays(config, self._journal, brokers_of(config))
        except FencedError:
            return False
        return True

    def _watch_standby(self) -> None:
        checking = self._checking
        if checking is None and time.monotonic() >= self._check_at_s:
            self._checking = in_background(self._check_standby)
        elif checking is not None and checking.done():
            self._checking, self._check_at_s = None, time.monotonic() + self._period_s
            try:
                checking.result()
            except BridgeError as error:
                if error.code in _REFUSALS:  # the service port reports other outages
                    self.refusal = error.detached()
                    raise
                url = self._config().journals[self._journal].connection_url
                # The check connects to the database only to compare it with a cursor.
                self.outage = OutageClassifier(url).as_outage(error, lambda: True)

    def _check_standby(self) -> None:
        """Check only if the coordinator lists this relay as a standby, and not as still joining."""
        self.stands_by = False
        config, group, brokers = self._kept_clients()
        for member in group.members() or ():
            if member.owner == self._owner and all(s >= config.relay.shards for s in member.shards):
                self.stands_by = True
                self._check(database=True, brokers=brokers)

    def _kept_clients(self) -> tuple[Config, GroupInspector, Brokers]:
        """Return the clients of periodic checks; a new configuration may hold new credentials."""
        config = self._config()
        if (clients := self._clients) is None or clients[0] is not config:
            clients = self._clients = config, relay_group(config, self._journal), brokers_of(config)
        return clients

    def _check(
        self, *, database: bool, installation: bool = False, brokers: Brokers | None = None
    ) -> None:
        check = TakeoverCheck(self._config(), self._journal, brokers)
        check.require_configuration()
        if installation:
            check.require_installation()
        if database:
            try:
                check.require_database()
            except BridgeError as error:
                self._suspect |= error.code == "database-changed"
                raise
            self.verified, self._suspect, self.outage = True, False, None
