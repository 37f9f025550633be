"""Non-SQL stores: hostile writers, a repeatedly killed relay, and its cache deleted."""

import json
import shutil
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import closing, suppress
from pathlib import Path
from random import Random

import pytest

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.core.model.discovery_stats import DiscoveryStats
from bridge.core.model.positions import WatermarkPosition
from bridge.errors import UnavailableError
from tests.hostile.checker import check
from tests.hostile.consumer import TopicReader
from tests.hostile.events import Event, EventId, Record
from tests.hostile.plans import ALL_EVENTS
from tests.hostile.relays import Bridge, KillPoint, Relay, write_config
from tests.hostile.store_writers import Hostility, StoreWriters, now_ms
from tests.hostile.stores import STORES, Store, cassandra_store
from tests.integration.stage import event_ids
from tests.journals.cassandra.subject import TaggedActorTsSubject
from tests.services import KafkaBroker
from tests.services.cassandra import CassandraServer
from tests.waiting import wait_until

_DELAY_MS = 200
_HOLE_TIMEOUT_MS = 3_000
_WATERMARK = {
    "eventual_consistency_delay_ms": _DELAY_MS,
    # Shorter than the clock skew, so only the sweep finds some events.
    "backtrack_window_ms": 3_000,
    "backtrack_period_ms": 1_000,
    "reconcile_period_ms": 5_000,
    "hole_timeout_ms": _HOLE_TIMEOUT_MS,
    "sweep_percent": 50,
}
_PARTITIONS = 2
_LIMIT_S = 240.0
_SWEEPS_S = 720.0
"""For waits that take whole sweeps. On a busy machine these are slower, and also longer: the kills
take more time, in which the writers write more."""


@pytest.mark.timeout(900)
def test_nothing_is_lost_duplicated_or_reordered(
    cassandra: CassandraServer, cassandra_url: str, kafka: KafkaBroker, app: str, tmp_path: Path
) -> None:
    with closing(TaggedActorTsSubject(cassandra, cassandra_url)) as subject:
        _run_and_check(cassandra_store(subject), 3, kafka, app, tmp_path)


@pytest.mark.slow
@pytest.mark.timeout(1_800)
@pytest.mark.parametrize("name", STORES)
def test_nothing_is_lost_duplicated_or_reordered_through_many_kills(
    name: str, kafka: KafkaBroker, app: str, tmp_path: Path
) -> None:
    with STORES[name]() as store:
        _run_and_check(store, 20, kafka, app, tmp_path)


def _run_and_check(store: Store, kills: int, kafka: KafkaBroker, app: str, folder: Path) -> None:
    run = _Run(store, kafka.bootstrap_servers, app, folder)
    writers = run.write(kills)
    wait_until(lambda: now_ms() > writers.newest_ms, _LIMIT_S, "no event is dated ahead")
    run.bridge.run("relay", "--until-caught-up", timeout_s=_SWEEPS_S)
    assert run.missing() <= writers.after_holes, "one reconciliation finds every event"
    writers.write_long_ago()  # the index scan has passed other events only by chance
    with Relay(run.bridge) as relay:
        wait_until(lambda: not run.missing(), _SWEEPS_S, "the holes are passed, and a sweep")
        relay.check_alive()
    run.bridge.run("relay", "--until-caught-up", timeout_s=_SWEEPS_S)
    _judge(writers.written, list(run.reader.read()), app)
    verified = run.bridge.verify()
    [status] = json.loads(run.bridge.call("status", "--json"))["journals"]
    assert (verified["rows"], verified["not_published_yet"]) == (len(writers.written), 0)
    counted = status["discovery"]
    assert sum(counted["found_by"].values()) == len(writers.written), "each event is counted once"
    assert bool(counted["found_by"]["feed"]) == store.fed
    assert store.fed or counted["found_by"]["sweep"], "an event was too late for the index"
    assert counted["given_up"] - counted["marked_late"] == _never_written(writers.written)
    print(f"{verified['rows']} events, {kills} kills, {counted}")


class _Run:
    def __init__(self, store: Store, servers: str, app: str, folder: Path) -> None:
        self.bridge = Bridge(folder / "bridge.yaml", folder / "relay.log")
        self.reader = TopicReader(servers, f"{app}.")
        self._cache = folder / "cache"
        self._topic = f"{app}.{ALL_EVENTS}"
        self._most_records = 20 if store.slow else 100
        pause_s = 3.0 if store.slow else 0.3
        self._writers = StoreWriters(store.subject, pause_s, 10 * _DELAY_MS / 1_000)
        write_config(
            self.bridge.config,
            app=app,
            bootstrap_servers=servers,
            journal=store.journal(_WATERMARK),
            partitions=_PARTITIONS,
            more={"relay": {"cache_dir": str(self._cache)}},
        )
        self.bridge.call("init")
        if store.fed:  # so that the first relay already dies while it follows the stream
            self.bridge.run("relay", "--until-caught-up", timeout_s=_LIMIT_S)

    def write(self, kills: int) -> StoreWriters:
        """Let the writers work while so many relays die, each in the middle of publishing."""
        rng, writers = Random(1), self._writers
        with writers.running():
            for life in range(kills):
                with Relay(self.bridge) as relay:
                    # Else each dies in its first transaction, and nothing is ever found late.
                    if life % 5 == 4:
                        self._await_more(relay, lambda stats: stats.given_up)
                    elif life % 2 == 0:
                        self._await_more(relay, lambda stats: stats.found.total())
                    KillPoint(rng.randint(1, self._most_records), 30.0).wait(
                        relay, self._log_length
                    )
                    relay.kill()
                if life % 3 == 1:
                    shutil.rmtree(self._cache, ignore_errors=True)
            wait_until(lambda: len(writers.done) == len(Hostility), _LIMIT_S, "every hostility")
        return writers

    def missing(self) -> set[EventId]:
        """Events that are written, and in no topic."""
        return {event.id for event in self._writers.written} - set(event_ids(self.reader.read()))

    def _await_more(self, relay: Relay, count: Callable[[DiscoveryStats], int]) -> None:
        """Let a relay live until it has committed a cursor in which a count has risen."""
        config = load_config(self.bridge.config, {})
        context = JournalContext(config, *config.journals)
        seen: set[int] = set()

        def has_risen() -> bool:
            relay.check_alive()
            with suppress(UnavailableError):  # a new topic, or the last relay's open transaction
                places = [one.cursor.position for one in context.cursors()]
                seen.add(sum(count(p.tally) for p in places if isinstance(p, WatermarkPosition)))
            return len(seen) > 1

        wait_until(has_risen, _LIMIT_S, "the relay commits")

    def _log_length(self) -> int:
        return self.reader.log_length(self._topic, _PARTITIONS)


def _never_written(written: Collection[Event]) -> int:
    """Count the missing sequence numbers below each entity's highest."""
    return sum(dict(sorted(event.id for event in written)).values()) - len(written)


def _judge(written: Mapping[Event, int], records: Sequence[Record], app: str) -> None:
    """Allow an event out of order only if it is marked late and exceeded the hole timeout."""
    marked = [record for record in records if "bridge_late" in dict(record.headers)]
    late = set(event_ids(marked))
    overdue = [e for e, took_ms in written.items() if e.id in late and took_ms >= _HOLE_TIMEOUT_MS]
    assert sorted(event_ids(marked)) == sorted(event.id for event in overdue for _ in event.tags)
    findings = check(
        [event for event in written if event.id not in late],
        [record for record in records if record not in marked],
        lambda tag: f"{app}.{tag}",
    )
    assert not any(findings.counts().values()), str(findings)
