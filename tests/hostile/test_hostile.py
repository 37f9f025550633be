"""The delivery guarantees under hostile writers and a repeatedly killed relay.

Every committed event is in each of its topics exactly once, an entity's sequence numbers only
increase, and no effect precedes its cause. A consumer that shares no code with the package checks
this, and `bridge verify` must agree.
"""

from collections.abc import Set
from dataclasses import replace
from pathlib import Path

import pytest

from tests.hostile.consumer import TopicReader
from tests.hostile.mysql import MYSQL_ACTOR_TS, MYSQL_BINLOG, MYSQL_BRIDGE, MYSQL_UNNUMBERED_BINLOG
from tests.hostile.plans import ALL_EVENTS
from tests.hostile.scenario import Scenario
from tests.hostile.sqlite import SQLITE_ACTOR_TS, SQLITE_BRIDGE
from tests.hostile.targets import (
    ACTOR_TS_COLUMNS,
    ACTOR_TS_OUTBOX,
    ACTOR_TS_WAL,
    BRIDGE,
    BRIDGE_GAPS,
    COUNTED,
    GENERIC,
    UNNUMBERED_WAL,
)
from tests.services import KafkaBroker, MysqlFactory
from tests.services.mysql import READABLE_LOG
from tests.waiting import wait_until

_HOSTILITIES = {
    "asynchronous",
    "commit prepared",
    "early xid",
    "effect",
    "rollback prepared",
    "rollback",
    "savepoint undone",
    "slow",
}
_DIFFERENCES = ("missing", "duplicated", "inverted", "unexpected", "changed", "repeated_key")


def _name(value: object) -> str | None:
    return f"{value.target.name}-{value.partitions}p" if isinstance(value, Scenario) else None


@pytest.mark.parametrize(
    "scenario",
    [
        Scenario(BRIDGE, rows=3_000, kills=3, partitions=1),
        Scenario(BRIDGE_GAPS, rows=3_000, kills=3, partitions=6),
        Scenario(ACTOR_TS_OUTBOX, rows=3_000, kills=3, partitions=6),
        Scenario(ACTOR_TS_WAL, rows=3_000, kills=3, partitions=1),
        Scenario(UNNUMBERED_WAL, rows=3_000, kills=3, partitions=1),
    ],
    ids=_name,
)
def test_every_event_arrives_once_and_in_order(
    scenario: Scenario, database_url: str, kafka: KafkaBroker, app: str, tmp_path: Path
) -> None:
    _run_and_check(scenario, database_url, kafka, app, tmp_path)


_MYSQL_LOCK_MODES = [
    (Scenario(MYSQL_BRIDGE, rows=3_000, kills=3, partitions=1), "2"),
    (Scenario(MYSQL_ACTOR_TS, rows=3_000, kills=3, partitions=6), "1"),
]
_MYSQL_MANY_KILLS = [
    (Scenario(MYSQL_BRIDGE, rows=20_000, kills=20, partitions=6, seed=2), "1"),
    (Scenario(MYSQL_ACTOR_TS, rows=20_000, kills=20, partitions=1, seed=2), "2"),
]


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("scenario", "lock_mode"),
    [
        *_MYSQL_LOCK_MODES,
        *(pytest.param(*values, marks=pytest.mark.slow) for values in _MYSQL_MANY_KILLS),
    ],
    ids=_name,
)
def test_every_event_arrives_once_and_in_order_from_mysql(
    scenario: Scenario,
    lock_mode: str,
    private_mysql: MysqlFactory,
    kafka: KafkaBroker,
    app: str,
    tmp_path: Path,
) -> None:
    server = private_mysql({"innodb-autoinc-lock-mode": lock_mode})
    able = _HOSTILITIES - {"asynchronous"}  # a setting of the whole server there
    _run_and_check(scenario, server.create_database(), kafka, app, tmp_path, able)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "scenario",
    [
        Scenario(MYSQL_BINLOG, rows=2_500, kills=3, partitions=6),
        pytest.param(
            Scenario(MYSQL_BINLOG, rows=20_000, kills=20, partitions=1, seed=2),
            marks=pytest.mark.slow,
        ),
        pytest.param(
            Scenario(MYSQL_UNNUMBERED_BINLOG, rows=2_500, kills=3, partitions=6),
        ),
        pytest.param(
            Scenario(MYSQL_UNNUMBERED_BINLOG, rows=20_000, kills=20, partitions=1, seed=2),
            marks=pytest.mark.slow,
        ),
    ],
    ids=_name,
)
def test_every_event_arrives_once_and_in_order_from_a_binary_log(
    scenario: Scenario,
    private_mysql: MysqlFactory,
    kafka: KafkaBroker,
    app: str,
    tmp_path: Path,
) -> None:
    server = private_mysql(READABLE_LOG)
    able = _HOSTILITIES - {"asynchronous", "commit prepared", "rollback prepared"}
    _run_and_check(scenario, server.create_database(), kafka, app, tmp_path, able)


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "scenario",
    [
        Scenario(COUNTED, rows=3_000, kills=20, partitions=1, seed=2),
        Scenario(GENERIC, rows=8_000, kills=20, partitions=1, seed=2),
        Scenario(BRIDGE, rows=20_000, kills=20, partitions=6, seed=2),
        Scenario(BRIDGE_GAPS, rows=20_000, kills=20, partitions=1, seed=2),
        Scenario(ACTOR_TS_OUTBOX, rows=20_000, kills=20, partitions=1, seed=2),
        Scenario(ACTOR_TS_COLUMNS, rows=20_000, kills=20, partitions=1, seed=2),
        Scenario(ACTOR_TS_WAL, rows=20_000, kills=20, partitions=6, seed=2),
        Scenario(UNNUMBERED_WAL, rows=20_000, kills=20, partitions=1, seed=2),
    ],
    ids=_name,
)
def test_every_event_arrives_once_and_in_order_through_many_kills(
    scenario: Scenario, database_url: str, kafka: KafkaBroker, app: str, tmp_path: Path
) -> None:
    _run_and_check(scenario, database_url, kafka, app, tmp_path)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "scenario",
    [
        Scenario(SQLITE_ACTOR_TS, rows=500, kills=3, partitions=1),
        *(
            pytest.param(Scenario(target, 6_000, 20, partitions, seed=2), marks=pytest.mark.slow)
            for target, partitions in ((SQLITE_BRIDGE, 1), (SQLITE_ACTOR_TS, 6))
        ),
    ],
    ids=_name,
)
def test_every_event_arrives_once_and_in_order_from_sqlite(
    scenario: Scenario, kafka: KafkaBroker, app: str, tmp_path: Path
) -> None:
    """Nothing can overtake a slow commit here, and a short run may have none."""
    able = _HOSTILITIES - {"commit prepared", "rollback prepared", "slow"}
    _run_and_check(scenario, f"sqlite:///{tmp_path / 'journal.db'}", kafka, app, tmp_path, able)


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    "scenario",
    [
        Scenario(BRIDGE, rows=3_000, kills=3, partitions=1),
        pytest.param(
            Scenario(BRIDGE, rows=20_000, kills=20, partitions=6, seed=2), marks=pytest.mark.slow
        ),
    ],
    ids=_name,
)
def test_every_event_arrives_once_and_in_order_as_avro_while_the_registry_restarts(
    scenario, database_url, kafka, apicurio, app, tmp_path
):
    reader = TopicReader(kafka.bootstrap_servers, f"{app}.")
    restarts = []

    def restart_registry(life):
        """Kill the registry under every third relay, and let the next one start without it."""
        if life % 3 == 1 and life < scenario.kills - scenario.kills // 3:
            topic = f"{app}.{ALL_EVENTS}"
            wait_until(lambda: reader.log_length(topic, scenario.partitions), 120, "records")
            apicurio.kill()
        elif life % 3 == 2:
            apicurio.start()
            restarts.append(life)

    with apicurio.decoder() as decode:

        def as_raw(record):
            return replace(record, value=decode(record.topic, record.value)["payload"])

        registry = {"url": apicurio.url, "timeout_ms": 10_000}
        sections = {"records": {"format": "avro"}, "schema_registry": registry}
        more = {"sections": sections, "as_raw": as_raw, "on_start": restart_registry}
        _run_and_check(scenario, database_url, kafka, app, tmp_path, **more)
    assert restarts


def _run_and_check(
    scenario: Scenario,
    database_url: str,
    kafka: KafkaBroker,
    app: str,
    folder: Path,
    hostilities: Set[str] = _HOSTILITIES,
    **more,
) -> None:
    outcome = scenario.run(database_url, kafka.bootstrap_servers, app, folder, **more)
    print(f"{outcome.written} rows in {outcome.writing_s:.1f} s, {dict(outcome.hostilities)}")
    assert outcome.written >= scenario.rows
    assert outcome.hostilities.keys() >= hostilities
    assert not any(outcome.findings.counts().values()), str(outcome.findings)
    assert {kind: outcome.verified[kind] for kind in _DIFFERENCES} == dict.fromkeys(_DIFFERENCES, 0)
