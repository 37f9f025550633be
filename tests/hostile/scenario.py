"""The hostile run from its first table to its last record."""

import random
import time
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Any

from tests.hostile.checker import Findings, check, with_writers_numbers
from tests.hostile.consumer import TopicReader
from tests.hostile.events import Event, Record
from tests.hostile.plans import ALL_EVENTS
from tests.hostile.relays import Bridge, Relay, draw_kill_point, write_config
from tests.hostile.targets import HostileTarget
from tests.hostile.writers import HostileWriters
from tests.waiting import wait_until

__all__ = ["Outcome", "Scenario"]

_WRITING_LIMIT_S = 300.0
_CATCHING_UP_LIMIT_S = 300.0


@dataclass(frozen=True)
class Outcome:
    """The result of a run.

    Attributes:
        written: number of committed events.
        hostilities: how often each kind happened.
        writing_s: how long the writers took.
        findings: the checker's.
        verified: report of `verify --json`.
    """

    written: int
    hostilities: Counter[str]
    writing_s: float
    findings: Findings
    verified: Mapping[str, Any]


@dataclass(frozen=True)
class Scenario:
    """A hostile run.

    Attributes:
        target: the journal.
        rows: events that the writers commit.
        kills: relays killed, two thirds of them while writers write, the others in the catch-up.
        partitions: of every topic; with one, causality between entities is tested in full.
        seed: source of every choice.
    """

    target: HostileTarget
    rows: int
    kills: int
    partitions: int
    seed: int = 1

    def run(
        self,
        database_url: str,
        bootstrap_servers: str,
        app: str,
        folder: Path,
        *,
        sections: Mapping[str, Mapping[str, Any]] | None = None,
        as_raw: Callable[[Record], Record] = lambda record: record,
        on_start: Callable[[int], None] = lambda _: None,
    ) -> Outcome:
        """Run it; `folder` keeps the configuration and the relays' log.

        Args:
            sections: further sections of the configuration.
            as_raw: decodes a record for the checker.
            on_start: a further fault; gets the number of the relay that has just started.
        """
        bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
        reader = TopicReader(bootstrap_servers, f"{app}.")
        write_config(
            bridge.config,
            app=app,
            bootstrap_servers=bootstrap_servers,
            journal={"url": self.target.address(database_url), **self.target.journal},
            partitions=self.partitions,
            more=sections,
        )
        with self.target.writer(database_url) as writer_url:
            bridge.call("init")
            self.target.grant(database_url, writer_url)
            writers = HostileWriters(writer_url, self.target, self.rows, seed=self.seed)
            written, writing_s = _Killer(self, bridge, reader, app, on_start).accompany(writers)
            bridge.run("relay", "--until-caught-up", timeout_s=_CATCHING_UP_LIMIT_S)
            records = map(as_raw, reader.read())
            if self.target.journal.get("columns", {}).get("sequence_nr") is False:
                records = with_writers_numbers(records)
            return Outcome(
                written=len(written),
                hostilities=writers.done,
                writing_s=writing_s,
                findings=check(written, records, lambda tag: f"{app}.{tag}"),
                verified=bridge.verify(),
            )


class _Killer:
    """Starts a relay again and again, and kills each one at a random moment."""

    def __init__(
        self,
        scenario: Scenario,
        bridge: Bridge,
        reader: TopicReader,
        app: str,
        on_start: Callable[[int], None],
    ) -> None:
        self._on_start = on_start
        self._lives = count(1)
        self._scenario = scenario
        self._bridge = bridge
        self._rng = random.Random(scenario.seed)
        self._log_length = lambda: reader.log_length(f"{app}.{ALL_EVENTS}", scenario.partitions)

    def accompany(self, writers: HostileWriters) -> tuple[Sequence[Event], float]:
        """Return the ground truth and the elapsed seconds; no relay runs afterwards."""
        catching_up = self._scenario.kills // 3
        started_s = time.monotonic()
        writers.start()
        try:
            for threshold in self._thresholds(self._scenario.kills - catching_up):
                self._one_life(writers, threshold)
            # No relay runs in the last part, so that there is something to catch up.
            written = writers.ground_truth(_WRITING_LIMIT_S)
        finally:
            writers.abandon()
        writing_s = time.monotonic() - started_s
        for _ in range(catching_up):
            self._one_life(writers, 0)
        return written, writing_s

    def _thresholds(self, number: int) -> list[int]:
        """Return the commit counts at which relays may be killed, spread over the run."""
        last = self._scenario.rows * 3 // 4
        return sorted(self._rng.randint(0, last) for _ in range(number))

    def _one_life(self, writers: HostileWriters, threshold: int) -> None:
        relay = Relay(self._bridge)
        try:
            self._on_start(next(self._lives))
            wait_until(
                lambda: self._worth_killing(relay, writers, threshold),
                _WRITING_LIMIT_S,
                f"{threshold} rows",
            )
            draw_kill_point(self._rng).wait(relay, self._log_length)
            relay.kill()
        finally:
            relay.discard()

    @staticmethod
    def _worth_killing(relay: Relay, writers: HostileWriters, threshold: int) -> bool:
        relay.check_alive()
        return writers.committed >= threshold or not writers.running
