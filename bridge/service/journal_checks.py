"""Background measurements of a journal for the service port, on separate connections."""

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass

from bridge.admin.context import JournalContext
from bridge.admin.health.bypassed import UnseenRows, unseen_rows
from bridge.admin.health.lag import open_journal_health, unpublished_rows
from bridge.admin.losses import losses_in_database, open_losses
from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.losses import Losses
from bridge.errors import BridgeError, OperatorError, SetupError, UnavailableError
from bridge.journals.ports.health import Blocker, JournalHealth, Lag, RetainedLog, StandbySlot
from bridge.journals.registry import open_health
from bridge.kafka.admin.topics import parked_topic_name
from bridge.kafka.factory import parked_store
from bridge.kafka.state.parked import KafkaParkedStore
from bridge.records.lost_events import LostEvents
from bridge.records.parked_codec import ParkedLedger
from bridge.relay.process.takeover_check import installation_problem

__all__ = ["BypassedRows", "JournalProbe", "LagMeter", "LossReader", "MeasuredLag", "StandbyProbe"]

_REST_FACTOR = 50
"""Pause this many times as long as a query took, so that it uses at most 2 % of the time."""

_FIRST_COUNT_S = 60.0
"""Delay of the first count of bypassed rows, so that a crash loop does not scan on every start."""


@dataclass(frozen=True, slots=True)
class JournalFacts:
    """The result of a successful probe of the journal.

    Attributes:
        unfit: the first error that `bridge check --connect` would find in it.
        blockers: None if open transactions cannot be listed.
        at_s: the time of the probe, in seconds since 1970.
    """

    unfit: BridgeError | None
    blockers: Sequence[Blocker] | None
    kept_log: RetainedLog | None
    at_s: float


class JournalProbe:
    """Checks that the journal responds, over one persistent connection.

    Args:
        is_leading: whether the relay leads a shard, which makes an inspection unnecessary.

    Attributes:
        losses: those that the database records; kept during an outage.
    """

    def __init__(self, config: Config, journal: str, is_leading: Callable[[], bool]) -> None:
        self._config = config
        self._journal = journal
        self._is_leading = is_leading
        self._health: JournalHealth | None = None
        self._fit = False
        self.losses: Losses = {}

    def measure(self) -> JournalFacts:
        """Probe the journal. Raises BridgeError."""
        health = self._health = self._health or open_health(self._config, self._journal)
        health.ping()
        known = self._fit or self._is_leading()
        unfit = None if known else installation_problem(self._config, self._journal)
        self._fit = unfit is None
        blockers = kept_log = None
        # None of these affects readiness: the relay itself fails if it needs them.
        with suppress(SetupError, OperatorError):
            blockers = health.blockers()
        with suppress(SetupError, OperatorError):
            kept_log = health.kept_log()
        with suppress(SetupError, OperatorError):
            self.losses = losses_in_database(self._config.journals[self._journal], health)
        return JournalFacts(unfit, blockers, kept_log, time.time())

    def close(self) -> None:
        """Drop the connection; the next one may reach another server, so it is inspected again."""
        health, self._health, self._fit = self._health, None, False
        if health is not None:
            health.close()


class StandbyProbe:
    """Judges the database's standbys, over one persistent connection to the primary.

    It connects only for ordering `wal`.
    """

    def __init__(self, config: Callable[[], Config], journal: str) -> None:
        self._config = config
        self._journal = journal
        self._health: JournalHealth | None = None

    def measure(self) -> Sequence[StandbySlot]:
        """Return the verdict on each standby; raises BridgeError."""
        config = self._config()
        if config.journals[self._journal].effective_ordering != "wal":
            return ()
        health = self._health = self._health or open_health(config, self._journal)
        return health.standby_slots()

    def close(self) -> None:
        """Drop the connection; the next one may reach another primary."""
        health, self._health = self._health, None
        if health is not None:
            health.close()


@dataclass(frozen=True, slots=True)
class MeasuredLag:
    """The committed rows after a shard's cursor; `at_s` is in seconds since 1970."""

    lag: Lag
    at_s: float

    @property
    def seconds(self) -> float:
        """The age of the oldest row when they were counted; 0 without rows."""
        oldest_ms = self.lag.oldest_ms
        return 0.0 if oldest_ms is None else max(0.0, self.at_s - oldest_ms / 1000)


class _KeptContext:
    """Creates a context once for each configuration, which holds the credentials of its clients."""

    def __init__(self, journal: str) -> None:
        self._journal = journal
        self._kept: JournalContext | None = None

    def __call__(self, config: Config) -> JournalContext:
        if self._kept is None or self._kept.config is not config:
            self._kept = JournalContext(config, self._journal)
        return self._kept


class LagMeter:
    """Counts unpublished rows in the journal; the slower the count, the rarer it runs.

    Args:
        config: returns the current configuration.
        watched: returns the shards to measure. The value is the committed cursor of a shard that
            this process leads, and None for a shard that no relay leads.
        last_known: returns a shard's last cursor that this process committed.
    """

    def __init__(
        self,
        config: Callable[[], Config],
        journal: str,
        watched: Callable[[], Mapping[int, Cursor | None]],
        last_known: Callable[[int], Cursor | None],
    ) -> None:
        self._config = config
        self._journal = journal
        self._watched = watched
        self._last_known = last_known
        self._context = _KeptContext(journal)
        self._measured: Mapping[int, MeasuredLag] = {}
        self._rest_until_s = 0.0

    def measure(self) -> Mapping[int, MeasuredLag]:
        """Return the lag by shard, the previous one during a pause; raises BridgeError."""
        config, watched = self._config(), self._watched()
        settings = config.journals[self._journal]
        unordered = not settings.capabilities.has_commit_order
        if unordered:  # one sweep covers all shards
            watched = {shard: cursor for shard, cursor in watched.items() if shard == 0}
        if not watched or time.monotonic() < self._rest_until_s:
            return {shard: lag for shard, lag in self._measured.items() if shard in watched}
        self._measured = {}
        leaderless = [shard for shard, cursor in watched.items() if cursor is None]
        cursors = {shard: cursor for shard, cursor in watched.items() if cursor is not None}
        context = self._context(config)
        with closing(open_journal_health(context)) as health:
            health.ping()
            stored = self._stored_cursors(config, leaderless)
            began_s = time.monotonic()
            found = {
                shard: MeasuredLag(lag, time.time())
                for shard, cursor in {**stored, **cursors}.items()
                if (lag := unpublished_rows(context, health, cursor)) is not None
            }
        ended_s = time.monotonic()
        least_s = settings.watermark.reconcile_period_ms / 1000 if unordered else 0
        self._rest_until_s = ended_s + max(least_s, _REST_FACTOR * (ended_s - began_s))
        self._measured = found
        return found

    def _stored_cursors(self, config: Config, shards: Collection[int]) -> dict[int, Cursor | None]:
        """Read cursors from Kafka; None stands for a shard that has never committed."""
        if not shards:
            return {}
        try:
            found = self._context(config).cursors()
        except UnavailableError:  # the lag matters most while the brokers are down
            return {shard: cursor for shard in shards if (cursor := self._last_known(shard))}
        by_shard = {stored.cursor.shard: stored.cursor for stored in found}
        return {shard: by_shard.get(shard) for shard in shards}


class BypassedRows:
    """Counts rows that the trigger missed. A count scans the whole journal, so it runs rarely.

    Args:
        is_responsible: whether this process should count.
    """

    def __init__(self, config: Config, journal: str, is_responsible: Callable[[], bool]) -> None:
        self._config = config
        self._journal = journal
        self._is_responsible = is_responsible
        self._interval_s = config.service.bypassed_interval_ms / 1000
        self._due_s = time.monotonic() + min(self._interval_s, _FIRST_COUNT_S)
        self._rows: UnseenRows | None = None

    def measure(self) -> UnseenRows | None:
        """Return the latest count, None without one; raises BridgeError."""
        if not self._interval_s or not self._is_responsible():
            self._rows = None
        elif (began_s := time.monotonic()) >= self._due_s:
            self._rows = None
            try:
                self._rows = unseen_rows(JournalContext(self._config, self._journal))
            finally:  # a count that timed out was just as expensive
                took_s = time.monotonic() - began_s
                is_alerting = self._rows and self._rows.bypassed  # it should end soon after a fix
                pause_s = min(self._interval_s, _FIRST_COUNT_S) if is_alerting else self._interval_s
                self._due_s = time.monotonic() + max(pause_s, _REST_FACTOR * took_s)
        return self._rows


class LossReader:
    """Follows the journal's reports of lost events, whichever relay or command has made them.

    Attributes:
        losses: the open reports; None before the first read.
        lost: the loss that an automatic re-anchoring has found.
    """

    def __init__(self, config: Callable[[], Config], journal: str, probe: JournalProbe) -> None:
        self._config = config
        self._journal = journal
        self._probe = probe
        self._context = _KeptContext(journal)
        self._stores: list[KafkaParkedStore] = []
        self.losses: Losses | None = None
        self.lost: LostEvents | None = None

    def measure(self) -> None:
        """Update the attributes, which keep their values during an outage; raises BridgeError."""
        config = self._config()
        if len(self._stores) < config.relay.shards:
            topic = parked_topic_name(config.app, self._journal)
            partitions = range(self._context(config).topics.partition_count(topic))
            self._stores = [
                parked_store(config, self._journal, partition) for partition in partitions
            ]
        ledger = ParkedLedger()
        for store in self._stores:
            ledger.add(store.follow())
        self.lost = LostEvents.from_notes(ledger.notes)
        self.losses = open_losses(ledger, self._probe.losses)

    def close(self) -> None:
        """Drop the readers; the next ones start over, with the current credentials."""
        self._stores = []
