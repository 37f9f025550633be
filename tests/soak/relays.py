"""A relay that lives for a whole run, with its journal and a consumer."""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from statistics import fmean

from tests.chaos.deliveries import Deliveries
from tests.hostile.cleaned import is_cleaned
from tests.hostile.relays import Relay
from tests.hostile.targets import HostileTarget
from tests.integration.cleaned_stage import open_stage
from tests.integration.stage import DEFAULTS, Stage
from tests.service.port import served
from tests.soak.usage import Usage, growth, levels, usage_of

__all__ = ["WatchedRelay", "watched_relay"]


@dataclass
class WatchedRelay:
    """A journal's relay. A restart would hide a leak, so it must not exit.

    Attributes:
        others: further relays of the journal. Shards move between them, so usage is their mean.
        samples: its usage after each outage, once it works again.
    """

    stage: Stage
    process: Relay
    deliveries: Deliveries
    others: Sequence[Relay] = ()
    samples: list[Usage] = field(default_factory=list)

    def sample(self) -> None:
        """Add to `samples`."""
        self.check_alive()
        self.samples.append(self.usage())

    def check_alive(self) -> None:
        """Raise AssertionError if a process has exited."""
        for process in (self.process, *self.others):
            process.check_alive()

    def usage(self) -> Usage:
        """Return what a process holds now."""
        each = (usage_of(process.pid) for process in (self.process, *self.others))
        return Usage(*map(fmean, zip(*each, strict=True)))

    def logged(self, event: str) -> int:
        """Return how often it has logged an event."""
        self.process.check_alive()
        return self.process.printed().count(f'"event": "{event}"')

    def summary(self) -> str:
        """Return a line with the values that `require_level` compares."""
        compared = zip(Usage._fields, *levels(self.samples), strict=True)
        values = ", ".join(f"{name} {early:.0f} -> {late:.0f}" for name, early, late in compared)
        return f"{self.stage.target.name}: attached {self.logged('attached')} times; {values}"

    def require_level(self) -> None:
        """Assert that no resource has grown."""
        grown = growth(self.samples)
        assert not grown, f"{self.stage.target.name}: {', '.join(grown)}"


@contextmanager
def watched_relay(
    folder: Path, target: HostileTarget, url: str, app: str, brokers: str, via: str | None = None
) -> Iterator[WatchedRelay]:
    """Run a relay as the chart does: with its service port, and holding after an error.

    A journal with the clean-up gets two relays, with a shard for each.

    Args:
        url: of an empty database.
        via: a proxy through which the relay reaches the brokers.
    """
    count = 2 if is_cleaned(target) else 1
    more = {"relay": DEFAULTS["relay"] | {"on_fatal": "hold", "shards": count}}
    stage = open_stage(
        folder, url, brokers, app, relay_servers=via, partitions=count, more=more, target=target
    )
    # As for most users, PyMySQL then prepares for TLS.
    own_url = target.address(url).removesuffix("?ssl_disabled=true")
    bridge = stage.bridge.but_for("journals.orders.url", own_url, "watched")
    with ExitStack() as stack:
        first, *others = (
            stack.enter_context(served(bridge, f"relay-{n}", check_interval_ms=1_000)).process
            for n in range(count)
        )
        deliveries = stack.enter_context(Deliveries(brokers, stage.topic(), count))
        yield WatchedRelay(stage, first, deliveries, others)
