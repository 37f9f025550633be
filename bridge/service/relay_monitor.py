"""Health, metrics and status of a relay process."""

import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import asdict, dataclass
from typing import Any, get_args

from prometheus_client import Metric

from bridge import __version__
from bridge.admin.health.slot import switchover_json, worst_by_standby
from bridge.admin.losses import losses_json
from bridge.core.clean_up import KeptBecause
from bridge.core.model.cursor import Cursor
from bridge.core.model.losses import BYPASSED_ROWS, LossCause
from bridge.core.model.positions import Position, WatermarkPosition
from bridge.errors import BridgeError
from bridge.journals.log.silence import silent_log
from bridge.journals.ports.health import SWITCHOVER_STATES
from bridge.kafka.consume.membership import GroupInspector, GroupMember
from bridge.kafka.factory import relay_group, topic_names
from bridge.relay.position_text import backfills_by_id, position_text
from bridge.relay.process.supervisor import RelaySupervisor
from bridge.relay.shard.observer import InstanceReport
from bridge.service.health import Health, HealthLog, ProcessState
from bridge.service.journal_checks import (
    BypassedRows,
    JournalProbe,
    LagMeter,
    LossReader,
    MeasuredLag,
    StandbyProbe,
)
from bridge.service.metrics import gauge, health_gauges, new_registry
from bridge.service.periodic import OVERDUE_S, PeriodicCheck, run_checks
from bridge.service.public_errors import error_json
from bridge.service.relay_activity import LastCommit, RelayActivity

__all__ = ["RelayFacts", "RelayMonitor", "relay_health"]

_STUCK_MARGIN_MS = 120_000
"""Added to ``relay.stall_ms``, the longest that the main thread waits for a shard or a server."""

_LOG_INTERVAL_S = 0.5

_BETWEEN_HOLDS_S = 60.0
"""A blocked relay that retries is blocked again within this time, or has recovered."""

RELAY_STATES: Sequence[ProcessState] = (
    "starting",
    "leading",
    "standby",
    "paused",
    "unavailable",
    "needs_operator",
    "stopping",
)


class RelayMonitor:
    """Combines the relay's own reports with independent checks of the journal and the group.

    Attributes:
        activity: the observer to pass to the relay.
    """

    def __init__(self, process: RelaySupervisor) -> None:
        self._process = process
        config, self._journal = process.config, process.journal
        self._shards = range(config.relay.shards)
        self._backfills_by_id = backfills_by_id(config.journals[self._journal])
        self.registry = new_registry(self._gauges)
        self.activity = RelayActivity(self._journal, config.relay.shards, self.registry)
        self._log = HealthLog()
        self._lock = threading.Lock()
        self._resolved: BridgeError | None = None
        self._outdated: dict[int, LastCommit | None] = {}
        self._group: GroupInspector | None = None
        self._was_paused = False
        self._held_at_s = float("-inf")
        interval_s = config.service.check_interval_ms / 1000
        contact = JournalProbe(config, self._journal, lambda: bool(self._led()))
        self._contact = PeriodicCheck(
            "the journal", contact.measure, interval_s, OVERDUE_S, contact.close
        )
        self._members = PeriodicCheck(
            "the relay group", self._read_members, interval_s, OVERDUE_S, self._drop_group
        )
        meter = LagMeter(lambda: process.config, self._journal, self._watched, self._last_cursor)
        self._lag = PeriodicCheck("the lag", meter.measure, interval_s)
        bypassed = BypassedRows(config, self._journal, self._counts_bypassed)
        self._bypassed = PeriodicCheck("for bypassed rows", bypassed.measure, interval_s)
        self._loss = LossReader(lambda: process.config, self._journal, contact)
        self._losses = PeriodicCheck(
            "for lost events", self._loss.measure, interval_s, close=self._loss.close
        )
        standbys = StandbyProbe(lambda: process.config, self._journal)
        self._standbys = PeriodicCheck(
            "the database's standbys", standbys.measure, interval_s, OVERDUE_S, standbys.close
        )

    def checking(self) -> AbstractContextManager[None]:
        """Run the checks while the block runs."""
        # This one logs changes even without probes.
        state = PeriodicCheck("the state", self.health, _LOG_INTERVAL_S)
        measurements = (self._lag, self._bypassed, self._losses, self._standbys)
        return run_checks(self._contact, self._members, *measurements, state)

    def stuck(self) -> str | None:
        silent_ms = self._process.silent_ms
        if silent_ms <= self._process.config.relay.stall_ms + _STUCK_MARGIN_MS:
            return None
        return f"the relay's main thread has not moved for {silent_ms / 1000:.0f} s"

    def health(self) -> Health:
        with self._lock:
            process, contact, members = self._process, self._contact.result, self._members.result
            held = process.held
            silent = silent_log((process.config.app, self._journal))
            waiting = GroupMember(process.owner, ()) in (members.value or ())
            facts = RelayFacts(
                process.report,
                process.stopping,
                held=None if held is self._resolved else held,
                unreachable=contact.error or members.error or silent,
                unfit=contact.value.unfit if contact.value else None,
                waiting_in_group=waiting and contact.value is not None,
                paused=process.pause is not None,
                rejoining=self._was_paused,
            )
            health = relay_health(facts)
            self._was_paused = health.state == "paused"
            if health.ready:
                self._resolved = held
            return self._log.note(health)

    def status(self) -> dict[str, Any]:
        config, journal, led = self._process.config, self._contact.result.value, self._led()
        members, last_error = self._members.result.value, self.activity.last_error
        names = topic_names(config, self._journal)
        topics = {topic.name: topic for last in led.values() for topic in last.cursor.topics}
        lags = self._lag.result.value or {}
        blockers = journal.blockers if journal else None
        bypassed, unmatched = self._bypassed.result.value or (None, None)
        return {
            "kind": "relay",
            "version": __version__,
            "app": config.app,
            "journal": self._journal,
            "owner": self._process.owner,
            **self.health().as_json(),
            "pause": (pause := self._process.pause) and pause.as_json(),
            "lost_events": (lost := self._loss.lost) and {"at_ms": lost.at_ms, "count": lost.count},
            "losses": losses_json(self._loss.losses or {}),
            "last_error": last_error
            and {**(error_json(last_error[0]) or {}), "at_ms": last_error[1]},
            "relays": None
            if members is None
            else [{"owner": member.owner, "shards": list(member.shards)} for member in members],
            "shards": [
                _shard_json(shard, led.get(shard), lags.get(shard), by_id=self._backfills_by_id)
                for shard in self._shards
            ],
            "blockers": None if blockers is None else [asdict(blocker) for blocker in blockers],
            "retained_bytes": journal.kept_log.bytes if journal and journal.kept_log else None,
            "switchover": switchover_json(self._standbys.result.value or ()),
            "bypassed_rows": bypassed,
            "unmatched_rows": unmatched,
            "topics": [
                {"tag": names.tag_of(name), "topic": name, "partitions": topic.partitions}
                for name, topic in sorted(topics.items())
                if names.may_be_tag_topic(name) and not name.startswith(f"{config.app}--")
            ],
        }

    def _gauges(self) -> Iterator[Metric]:
        journal = {"journal": self._journal}
        led, lags, facts = self._led(), self._lag.result.value or {}, self._contact.result.value

        def by_shard(name: str, description: str, values: Mapping[int, float | None]) -> Metric:
            samples = [({**journal, "shard": shard}, value) for shard, value in values.items()]
            return gauge(f"bridge_{name}", description, samples)

        def single(name: str, description: str, value: float | None) -> Metric:
            return gauge(f"bridge_{name}", description, [(journal, value)])

        yield from health_gauges("bridge_relay", journal, RELAY_STATES, self.health())
        yield single(
            "pause_alert_timestamp_seconds",
            "When the current pause counts as forgotten.",
            None if (pause := self._process.pause) is None else pause.alert_at_ms / 1000,
        )
        yield by_shard(
            "leader", "1 if this process leads the shard.", {s: s in led for s in self._shards}
        )
        yield by_shard(
            "publishing",
            "1 if this process leads the shard, and its latest read or commit has succeeded.",
            {shard: self._publishes(shard) for shard in self._shards},
        )
        yield by_shard(
            "lag_records",
            "Committed rows after the shard's cursor, counted in the journal up to a limit.",
            {shard: measured.lag.rows for shard, measured in lags.items()},
        )
        yield by_shard(
            "lag_seconds",
            "Age of the oldest of those rows; 0 without any.",
            {shard: measured.seconds for shard, measured in lags.items()},
        )
        yield by_shard(
            "lag_measured_timestamp_seconds",
            "When the lag was measured.",
            {shard: measured.at_s for shard, measured in lags.items()},
        )
        yield by_shard(
            "last_commit_timestamp_seconds",
            "When the shard last committed a transaction.",
            {shard: last.cursor.committed_at_ms / 1000 for shard, last in led.items()},
        )
        yield by_shard(
            "watermark_timestamp_seconds",
            "Event time up to which the index of a store without a commit order was read.",
            {s: (ms := _watermark_ms(last.cursor)) and ms / 1000 for s, last in led.items()},
        )
        yield by_shard(
            "parked_entities",
            "Entities whose events wait in the dead-letter topic.",
            {shard: last.parked_entities for shard, last in led.items()},
        )
        bypassed, unmatched = self._bypassed.result.value or (None, None)
        yield single("bypassed_rows", "Rows that the trigger did not see.", bypassed)
        yield single("unmatched_rows", "Rows that bypassed the trigger or were changed.", unmatched)
        if (losses := self._loss.losses) is not None:
            is_open = {cause.key: cause in losses for cause in LossCause}
            is_open[BYPASSED_ROWS] = bool(bypassed)
            yield gauge(
                "bridge_loss_reported",
                "1 from a report of lost or possibly lost events until it is acknowledged.",
                [({**journal, "cause": cause}, value) for cause, value in is_open.items()],
            )
        if (lost := self._loss.lost) is not None:
            yield single("lost_events", "Published events that the database has lost.", lost.count)
            yield single(
                "lost_events_timestamp_seconds", "When that loss was found.", lost.at_ms / 1000
            )
        if 0 in led and (cleaned := self.activity.clean_up) is not None:
            yield gauge(
                "bridge_clean_up_kept_rows",
                "Rows that are old enough to be deleted, but stay.",
                [({**journal, "reason": r}, cleaned.kept.get(r, 0)) for r in get_args(KeptBecause)],
            )
            yield single(
                "clean_up_last_success_timestamp_seconds",
                "When the clean-up last finished a round; 0 if it never has.",
                (cleaned.succeeded_at_ms or 0) / 1000,
            )
        standbys = worst_by_standby(self._standbys.result.value or ())
        yield gauge(
            "bridge_database_switchover_state",
            "1 for the current verdict on a switch-over to the standby, 0 for the others.",
            [
                ({**journal, "standby": name, "state": state}, state == found)
                for name, found in standbys.items()
                for state in SWITCHOVER_STATES
            ],
        )
        if facts is None:
            return
        ages = [blocker.age_s for blocker in facts.blockers or () if blocker.age_s is not None]
        yield single(
            "oldest_inflight_timestamp_seconds",
            "Start of the oldest open transaction that has written to the journal.",
            facts.at_s - max(ages) if ages else None,
        )
        if (kept := facts.kept_log) is not None:
            limit = self._process.config.journals[self._journal].kept_log_max_bytes
            yield single("source_retained_bytes", "WAL retained for the relays.", kept.bytes)
            yield single(
                "source_retained_limit_bytes",
                "The lower of kept_log_max_bytes and the server's own limit.",
                limit if kept.left is None else min(limit, kept.bytes + max(0, kept.left)),
            )

    def _led(self) -> dict[int, LastCommit]:
        """Return the shards that this process leads now."""
        report = self._process.report
        shards = report.shards.items() if report else ()
        return {shard: self.activity.commits[shard] for shard, report in shards if report.claimed}

    def _publishes(self, shard: int) -> bool:
        report = self._process.report
        found = report.shards.get(shard) if report else None
        is_silent = silent_log((self._process.config.app, self._journal)) is not None
        return found is not None and found.proven and found.error is None and not is_silent

    def _counts_bypassed(self) -> bool:
        """Return whether this process counts bypassed rows.

        The leader of shard 0 does. So does a blocked relay, because a lost trigger leaves no
        leader.
        """
        now_s = time.monotonic()
        if self._process.held is not None:
            self._held_at_s = now_s
        return 0 in self._led() or now_s < self._held_at_s + _BETWEEN_HOLDS_S

    def _watched(self) -> dict[int, Cursor | None]:
        """Return the shards whose lag no other process measures, with their cursors if led here."""
        members, owner = self._members.result, self._process.owner
        elsewhere = {
            s for member in members.value or () if member.owner != owner for s in member.shards
        }
        led = self._led()
        for shard in elsewhere - led.keys():
            self._outdated[shard] = self.activity.commits.get(shard)
        known = members.value is not None or members.error is not None
        leaderless = [s for s in self._shards if s not in elsewhere] if known else []
        return dict.fromkeys(leaderless) | {shard: last.cursor for shard, last in led.items()}

    def _last_cursor(self, shard: int) -> Cursor | None:
        """Return the last cursor committed here, unless another relay has led the shard since."""
        last = self.activity.commits.get(shard)
        return None if last is None or last is self._outdated.get(shard) else last.cursor

    def _read_members(self) -> Sequence[GroupMember] | None:
        """Return the group's members; during a rebalance the previous ones, so readiness holds."""
        self._group = self._group or relay_group(self._process.config, self._journal)
        members = self._group.members()
        return self._members.result.value if members is None else members

    def _drop_group(self) -> None:
        self._group = None


def _shard_json(
    shard: int, last: LastCommit | None, lag: MeasuredLag | None, *, by_id: bool
) -> dict[str, Any]:
    return {
        "shard": shard,
        "leader": last is not None,
        "position": last and _public_position(last.cursor.position, by_id=by_id),
        "rows": last and last.cursor.rows,
        "committed_at_ms": last and last.cursor.committed_at_ms,
        "watermark_ms": last and _watermark_ms(last.cursor),
        "lag": lag
        and {
            "rows": lag.lag.rows,
            "at_least": lag.lag.at_least,
            "oldest_age_s": lag.seconds,
            "measured_at_ms": int(lag.at_s * 1000),
        },
        "late_records": last and last.late_records,
        "parked_entities": last and last.parked_entities,
    }


def _public_position(position: Position, *, by_id: bool) -> str:
    """Format a position without its sort key or resume token, which can hold an entity's id."""
    if isinstance(position, WatermarkPosition):
        return "change stream" if position.feed else "index"
    return position_text(position, by_id=by_id).partition(", after (")[0]


def _watermark_ms(cursor: Cursor) -> int | None:
    position = cursor.position
    known = isinstance(position, WatermarkPosition) and position.after
    return int(known[0]) if known else None


@dataclass(frozen=True, slots=True)
class RelayFacts:
    """Everything that readiness depends on.

    Attributes:
        report: None between two instances.
        held: the fatal error of an earlier instance, until a later one has been ready.
        unreachable: why the check of the journal or of the group fails, or that the log is silent.
        unfit: why the journal could not be relayed with this process's configuration.
        waiting_in_group: the coordinator lists this relay without shards, and the journal responds.
        paused: it waits for the end of a pause; `held` then says why it could not go on.
        rejoining: it was ready in a pause, and has not reached another state since.
    """

    report: InstanceReport | None = None
    stopping: bool = False
    held: BridgeError | None = None
    unreachable: BridgeError | None = None
    unfit: BridgeError | None = None
    waiting_in_group: bool = False
    paused: bool = False
    rejoining: bool = False


def relay_health(facts: RelayFacts) -> Health:
    """Return the state. The relay's own error takes precedence, because it is more specific."""
    if facts.stopping:
        return Health("stopping")
    if facts.paused:
        return Health("paused") if facts.held is None else Health.failing(facts.held)
    report = facts.report or InstanceReport()
    shards = report.shards.values()
    # Keep a held error during the next attempt, or alerts would reset at each one.
    recovered = any(shard.proven for shard in shards) or (facts.waiting_in_group and not shards)
    leading = any(shard.claimed for shard in shards)
    errors = (
        *(shard.error for shard in shards),
        report.error,
        None if recovered and facts.report else facts.held,
        facts.unreachable,
        # A standby has not read the journal yet. If it were ready despite a wrong table, a rolling
        # upgrade would replace the last working relay.
        None if leading else facts.unfit,
    )
    if error := next((error for error in errors if error is not None), None):
        return Health.failing(error)
    if leading:
        return Health("leading")
    if facts.waiting_in_group:
        return Health("standby")
    return Health("paused" if facts.rejoining else "starting")
