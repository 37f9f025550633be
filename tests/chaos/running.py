"""A chaos run: inject faults one at a time while rows flow, then check the result."""

import os
import random
import re
import time
import uuid
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from statistics import median

from bridge.reconcile.verification.report import FindingKind
from tests.chaos.cluster import Cluster
from tests.chaos.deliveries import Deliveries
from tests.chaos.faults import FAULTS, FaultTargets, kinds_for
from tests.chaos.journals import ChaosTarget, Database, database_of, writers_of
from tests.chaos.other_service import OtherService, is_foreign
from tests.hostile import read_model
from tests.hostile.checker import check
from tests.hostile.events import Event
from tests.hostile.plans import ALL_EVENTS
from tests.hostile.targets import BRIDGE
from tests.integration.cleaned_stage import open_stage
from tests.integration.deletions import deletions_checked
from tests.integration.stage import DEFAULTS, TAG, Stage
from tests.services import (
    KafkaBroker,
    PostgresServer,
    resolve_kafka,
    resolve_postgres,
)

__all__ = ["Report", "run", "servers"]

_RECOVERY_LIMIT_S = 90.0
_FLOWING = 5
"""Deliveries in each partition after which events count as flowing again."""

_PARTITIONS = 4
_SHARDS = 2
_RELAYS = 3
_PROJECTIONS = 2

_IMPATIENT = {
    # By default, brokers check for timed-out transactions every 10 s.
    "transaction.abort.timed.out.transaction.cleanup.interval.ms": "1000",
}


@dataclass
class Report:
    """The result of a successful run; a run that finds a violation raises instead.

    Attributes:
        gaps_s: longest delivery gap after each fault, by kind.
        ended: processes that exited by themselves and were restarted.
        rows: events in the journal at the end.
        seconds: total duration of the faults.
        foreign: records that the other service wrote to the same topics, by kind.
    """

    gaps_s: dict[str, list[float]] = field(default_factory=lambda: defaultdict(list))
    ended: dict[tuple[str, int], int] = field(default_factory=dict)
    rows: int = 0
    seconds: float = 0.0
    foreign: dict[str, int] = field(default_factory=dict)

    @property
    def faults(self) -> int:
        """The number of injected faults."""
        return sum(map(len, self.gaps_s.values()))

    def __str__(self) -> str:
        lines = [
            f"{self.faults} faults in {self.seconds:.0f} s, {self.rows} events: "
            "0 missing, 0 duplicated, 0 out of order, 0 effects before causes; "
            "read model = journal",
            "records of another producer in the same topics: "
            + ", ".join(f"{number} {kind}" for kind, number in self.foreign.items()),
            "",
            f"{'longest silence in delivery after':<36}{'number':>8}{'median':>9}{'longest':>9}",
        ]
        lines += [
            f"{kind:<36}{len(gaps):>8}{median(gaps):>7.1f} s{max(gaps):>7.1f} s"
            for kind, gaps in sorted(self.gaps_s.items())
        ]
        lines += [
            f"{name} ended by itself with exit code {code}, and was started again: {times}"
            for (name, code), times in sorted(self.ended.items())
        ]
        return "\n".join(lines)


def run(
    folder: Path,
    seed: int,
    is_over: Callable[[Report], bool],
    kinds: Sequence[str] = (),
    say: Callable[[str], None] = print,
    target: ChaosTarget = BRIDGE,
) -> Report:
    """Inject faults until the run is over, then check the result.

    Another service writes to the same topics from before the first fault until after the last.

    Args:
        kinds: used equally often, in random order; if empty, all that apply to the journal.
        say: called with a line after each fault.
        target: the journal.

    Raises:
        AssertionError: an event is missing, duplicated, out of order or before its cause; the read
            model differs; events did not flow again in time; a process exited unexpectedly.
    """
    rng = random.Random(seed)
    report = Report()
    with (
        servers(folder, _PARTITIONS, _SHARDS, target) as (stage, database, brokers),
        _read_model(database) as model,
    ):
        projected = stage.topic(ALL_EVENTS)
        other = OtherService(stage.servers, [stage.topic(TAG), projected], _PARTITIONS, [projected])
        with (
            Cluster(stage, _RELAYS, _PROJECTIONS) as cluster,
            Deliveries(stage.servers, projected, _PARTITIONS) as deliveries,
            deletions_checked(stage),
        ):
            targets = FaultTargets(stage, cluster, database, brokers, rng)
            with writers_of(target, stage.url, seed) as load:
                deliveries.wait_for_more(_FLOWING, _RECOVERY_LIMIT_S)  # the topics exist now
                with other:
                    other.wait_for_more(_RECOVERY_LIMIT_S)
                    began_s = time.monotonic()
                    for kind in _shuffled(rng, kinds or kinds_for(target)):
                        if is_over(report):
                            break
                        gap_s = _inject(kind, targets, deliveries)
                        other.wait_for_more(_RECOVERY_LIMIT_S)
                        report.gaps_s[kind].append(gap_s)
                        progress = f"{gap_s:>6.1f} s  {load.committed} events written"
                        say(f"{report.faults:>4}  {kind:<20} {progress}")
                    report.seconds = time.monotonic() - began_s
            written = stage.stored()
            report.rows, report.ended = len(written), dict(cluster.ended)
            report.foreign = dict(other.written)
            try:
                deliveries.wait_for([event.id for event in written], _RECOVERY_LIMIT_S)
            except AssertionError:
                _judge(stage, written, other)  # counts and names the missing events
                raise
            assert not deliveries.errors, deliveries.errors
            _require_default_publisher(cluster)
        _judge(stage, written, other)
        stage.bridge.run("project", read_model.TARGET, "--until-caught-up", timeout_s=300)
        assert read_model.applied(model) == read_model.expected(written)
    return report


def _require_default_publisher(cluster: Cluster) -> None:
    logs = "".join(cluster.process(name).printed() for name in cluster.relays())
    assert set(re.findall(r'"publisher": "(\w+)"', logs)) == {"bulk"}


def _judge(stage: Stage, written: Sequence[Event], other: OtherService) -> None:
    """Check every record, as an event or as the other service's; `bridge verify` must agree."""
    records = stage.records()
    findings = check(written, (r for r in records if not is_foreign(r.value)), stage.topic)
    assert not any(findings.counts().values()), str(findings)
    foreign = [record for record in records if is_foreign(record.value)]
    other.judge(foreign)
    verified = stage.bridge.end_of_call("verify", "--json").json
    differences = {
        k.key: verified[k.key] for k in FindingKind if k.is_difference and verified[k.key]
    }
    # Where a poller was replaced, records without the header of Debezium may be that poller's.
    of_poller = verified["foreign"] if stage.target.journal.get("mark_sent") else 0
    assert differences == {"unexpected": len(foreign) - of_poller}, verified


def _inject(kind: str, targets: FaultTargets, deliveries: Deliveries) -> float:
    """Inject a fault; return the longest delivery gap, in s, until events flow again."""
    began_s = time.monotonic()
    FAULTS[kind](targets)
    deliveries.wait_for_more(_FLOWING, _RECOVERY_LIMIT_S, targets.cluster.revive)
    return deliveries.longest_gap_s(began_s, time.monotonic())


def _shuffled(rng: random.Random, kinds: Sequence[str]) -> Iterator[str]:
    while True:
        yield from rng.sample(kinds, len(kinds))


@contextmanager
def servers(
    folder: Path, partitions: int, shards: int, target: ChaosTarget = BRIDGE
) -> Iterator[tuple[Stage, Database, KafkaBroker]]:
    """Servers of the run's own, with a prepared journal."""
    with (
        database_of(target) as (database, url),
        resolve_kafka(disposable=True).start(3, _IMPATIENT) as brokers,
    ):
        stage = open_stage(
            folder,
            url,
            brokers.bootstrap_servers,
            f"chaos-{uuid.uuid4().hex[:8]}",
            partitions=partitions,
            more={"relay": DEFAULTS["relay"] | {"shards": shards}},
            target=target,
        )
        yield stage, database, brokers


@contextmanager
def _read_model(journals: Database) -> Iterator[str]:
    """Yield the URL of an empty read model, which projections find in their environment.

    It is on PostgreSQL: on the journal's server, or on one that gets no faults.
    """
    with ExitStack() as own:
        database = journals
        if not isinstance(database, PostgresServer):
            database = own.enter_context(resolve_postgres(disposable=True).start())
        url = database.create_database()
        read_model.prepare(url)
        os.environ[read_model.DATABASE] = url
        try:
            yield url
        finally:
            del os.environ[read_model.DATABASE]
