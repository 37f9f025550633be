"""A soak run: writers and random outages, while each journal keeps the same relay processes."""

import random
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from tests.hostile.targets import HostileTarget
from tests.integration.deletions import deletions_checked
from tests.integration.load import Load
from tests.soak.chart import draw_chart
from tests.soak.outages import Outage
from tests.soak.relays import WatchedRelay, watched_relay
from tests.soak.usage import Usage

__all__ = ["Soak"]

_RECOVERY_LIMIT_S = 180.0
_FLOWING = 3
"""Deliveries after which events count as flowing again."""

_SAMPLE_S = 1.0


@dataclass
class Soak:
    """The settings of a run.

    Attributes:
        journals: each with the URL of an empty database.
        brokers, via: see `watched_relay`.
        outages: used equally often, in random order.
        longest_s: the most that an outage lasts, without the server's start.
        chart: the SVG file to write, also if the run fails.
        say: called with each line of the report.
    """

    folder: Path
    journals: Sequence[tuple[HostileTarget, str]]
    brokers: str
    via: str
    outages: Mapping[str, Outage]
    longest_s: float
    chart: Path
    seed: int = 1
    app: str = field(default_factory=lambda: f"soak-{uuid.uuid4().hex[:8]}")
    say: Callable[[str], None] = print

    def run(self, is_over: Callable[[int], bool]) -> None:
        """Cause outages until `is_over` says so for their number, then check the result.

        Raises:
            AssertionError: an event is missing, duplicated or out of order; events did not flow
                again; a relay has exited, or its use of a resource has grown.
        """
        with ExitStack() as stack:
            relays = [stack.enter_context(self._relay(*journal)) for journal in self.journals]
            with ExitStack() as writing:
                for relay in relays:
                    writing.enter_context(deletions_checked(relay.stage))
                for target, url in self.journals:
                    load = Load(url, threads=2, pause_s=0.05, seed=self.seed, target=target)
                    writing.enter_context(load)
                _wait_for_events(relays)
                with self._charted(relays) as mark_outage:
                    self._cause_outages(relays, is_over, mark_outage)
            for relay in relays:
                written = relay.stage.stored()
                with suppress(AssertionError):  # `judge` counts and names the missing events
                    relay.deliveries.wait_for([one.id for one in written], _RECOVERY_LIMIT_S)
                relay.stage.judge(written)
                self.say(relay.summary())
                self.say(f"  {len(written)} events: 0 missing, 0 duplicated, 0 out of order")
            for relay in relays:
                relay.require_level()

    @contextmanager
    def _relay(self, target: HostileTarget, url: str) -> Iterator[WatchedRelay]:
        folder, app = self.folder / target.name, f"{self.app}-{target.name}"
        folder.mkdir()
        with watched_relay(folder, target, url, app, self.brokers, self.via) as relay:
            yield relay

    def _cause_outages(
        self,
        relays: Sequence[WatchedRelay],
        is_over: Callable[[int], bool],
        mark_outage: Callable[[], None],
    ) -> None:
        rng, count, due = random.Random(self.seed), 0, list[str]()
        while not is_over(count):
            due = due or rng.sample(list(self.outages), len(self.outages))
            kind, began_s, count = due.pop(), time.monotonic(), count + 1
            mark_outage()
            self.outages[kind](rng.uniform(0, self.longest_s))
            _wait_for_events(relays)
            for relay in relays:
                relay.sample()
            self.say(f"{count:>4}  {kind:<30} events flow after {time.monotonic() - began_s:.1f} s")

    @contextmanager
    def _charted(self, relays: Sequence[WatchedRelay]) -> Iterator[Callable[[], None]]:
        """Sample the relays while the block runs; yield a function that marks an outage."""
        began_s, ended, outages_s = time.monotonic(), threading.Event(), list[float]()
        lines: dict[str, list[tuple[float, Usage]]] = {r.stage.target.name: [] for r in relays}

        def sample() -> None:
            while not ended.wait(_SAMPLE_S):
                for relay, line in zip(relays, lines.values(), strict=True):
                    with suppress(OSError, KeyError):  # it has exited, which fails the run
                        line.append((time.monotonic() - began_s, relay.usage()))

        thread = threading.Thread(target=sample, daemon=True)
        thread.start()
        try:
            yield lambda: outages_s.append(time.monotonic() - began_s)
        finally:
            ended.set()
            thread.join()
            self.chart.parent.mkdir(parents=True, exist_ok=True)
            self.chart.write_text(draw_chart(lines, outages_s))


def _wait_for_events(relays: Sequence[WatchedRelay]) -> None:
    for relay in relays:
        relay.deliveries.wait_for_more(_FLOWING, _RECOVERY_LIMIT_S, relay.check_alive)
