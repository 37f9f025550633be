"""Relays pass a change of the primary that loses nothing, and never one that loses events."""

import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest

from tests.failover.mysql import mysql_cluster
from tests.failover.patroni import PatroniCluster, patroni_cluster
from tests.failover.scenario import (
    LIMIT_S,
    PARTITIONS,
    Cluster,
    append,
    logged,
    pass_changes,
    pass_switch_overs_when_safe,
    two_relays,
)
from tests.hostile.cleaned import CLEANED_BINLOG, CLEANED_WAL, marking, shaped
from tests.hostile.mysql import MYSQL_BRIDGE
from tests.hostile.targets import BRIDGE
from tests.integration.cleaned_stage import open_stage
from tests.integration.stage import Stage, rows
from tests.services.mysql_local import find_mariadb, local_mariadb, local_mysql
from tests.waiting import wait_until

pytestmark = [pytest.mark.stores, pytest.mark.timeout(3_600)]

_OPERATOR = 6

Start = Callable[..., tuple[Stage, Cluster]]


def _slow(*values: object) -> object:
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.fixture
def start(tmp_path, kafka, app) -> Iterator[Start]:
    """Return a function that starts a cluster, and prepares a journal in it."""
    with ExitStack() as stack:

        def start_mysql(product, settings):
            if product == "mysql":
                return stack.enter_context(local_mysql(settings))
            return stack.enter_context(local_mariadb(find_mariadb(), settings))

        def started(product, ordering, *, synchronous, target=None, **relay):
            journal = dict(target.journal) if target else {"layout": "bridge", "ordering": ordering}
            if is_postgres := product.startswith("postgresql"):
                version = product.partition("-")[2] or None
                opened = patroni_cluster(synchronous=synchronous, version=version)
                journal["durability"] = "synchronous"
                journal["accept_risks"] = ["standby-without-slot"]
            else:
                opened = mysql_cluster(
                    lambda settings: start_mysql(product, settings),
                    product,
                    synchronous=synchronous,
                )
            cluster = stack.enter_context(opened)
            stage = open_stage(
                tmp_path,
                cluster.url,
                kafka.bootstrap_servers,
                app,
                partitions=PARTITIONS,
                more={"journals": {"orders": {"url": cluster.url, **journal}}, "relay": relay},
                target=target or (BRIDGE if is_postgres else MYSQL_BRIDGE),
            )
            if is_postgres:
                stage.bridge.call("init", "--relay-role", "relay")
            return stage, cluster

        yield started


def _keep_slot(cluster: Cluster, ordering: str) -> None:
    if isinstance(cluster, PatroniCluster) and ordering == "wal":
        cluster.keep_slot()


@pytest.mark.parametrize(
    ("product", "ordering", "switch_overs", "kills"),
    [
        ("postgresql", "snapshot", 1, 1),
        ("mysql", "binlog", 1, 1),
        _slow("postgresql", "snapshot", 10, 10),
        _slow("postgresql", "gaps", 2, 2),
        _slow("postgresql", "wal", 10, 10),
        _slow("postgresql-17", "wal", 10, 10),
        _slow("mysql", "gaps", 10, 10),
        _slow("mysql", "binlog", 10, 10),
        _slow("mariadb", "gaps", 3, 0),
        _slow("mariadb", "binlog", 3, 0),
    ],
)
def test_relays_pass_switch_overs_and_kills_without_a_command(
    start: Start, product: str, ordering: str, switch_overs: int, kills: int
) -> None:
    stage, cluster = start(product, ordering, synchronous=True)
    _keep_slot(cluster, ordering)
    changes = [cluster.switch_over] * switch_overs + [cluster.kill_primary] * kills
    print(pass_changes(stage, cluster, changes), file=sys.stderr)  # `make test-failover` shows it


@pytest.mark.slow
@pytest.mark.parametrize(
    ("product", "target", "switch_overs", "kills"),
    [
        pytest.param("postgresql", CLEANED_WAL, 2, 3, id="postgresql"),
        pytest.param("postgresql", marking(CLEANED_WAL), 2, 2, id="postgresql-marking"),
        pytest.param("mysql", CLEANED_BINLOG, 5, 5, id="mysql"),
        pytest.param("mariadb", marking(shaped(CLEANED_BINLOG)), 3, 0, id="mariadb-shaped-marking"),
    ],
)
def test_the_clean_up_leaves_no_row_through_switch_overs_and_kills(
    start: Start, product: str, target, switch_overs: int, kills: int
) -> None:
    ordering = target.journal["ordering"]
    stage, cluster = start(product, ordering, synchronous=True, target=target)
    _keep_slot(cluster, ordering)
    changes = [cluster.switch_over] * switch_overs + [cluster.kill_primary] * kills
    print(pass_changes(stage, cluster, changes), file=sys.stderr)


@pytest.mark.slow
@pytest.mark.parametrize("product", ["postgresql", "postgresql-18"])
def test_deleted_rows_survive_switching_over_and_back_as_soon_as_it_is_safe(
    start: Start, product: str
) -> None:
    stage, cluster = start(product, "wal", synchronous=True)
    assert isinstance(cluster, PatroniCluster)
    cluster.keep_slot(awaited=False)
    print(pass_switch_overs_when_safe(stage, cluster, 4), file=sys.stderr)


@pytest.mark.parametrize(
    ("product", "ordering", "policy"),
    [
        ("postgresql", "snapshot", "reanchor"),
        ("mysql", "gaps", "stop"),
        _slow("postgresql", "snapshot", "stop"),
        _slow("postgresql", "wal", "stop"),
        _slow("postgresql", "wal", "reanchor"),
        _slow("mysql", "gaps", "reanchor"),
        _slow("mysql", "binlog", "stop"),
        _slow("mysql", "binlog", "reanchor"),
        _slow("mariadb", "gaps", "stop"),
        _slow("mariadb", "binlog", "stop"),
    ],
)
def test_a_failover_that_loses_events_stops_the_relay_or_lists_them(
    start: Start, product: str, ordering: str, policy: str
) -> None:
    stage, cluster = start(product, ordering, synchronous=False, on_database_change=policy)
    _keep_slot(cluster, ordering)
    kept, lost, later = rows("kept", 3), rows("lost", 5), rows("later", 9)
    with two_relays(stage, cluster) as relays:
        append(stage, kept)
        stage.wait_for(kept, LIMIT_S)
        cluster.await_standby()
        cluster.cut_off_standby()
        append(stage, lost)
        stage.wait_for(lost, LIMIT_S)
        cluster.kill_primary()
        append(stage, later)  # they take the ids and log positions of the lost ones
        if policy == "stop":
            assert [relay.wait(LIMIT_S) for relay in relays] == [_OPERATOR, _OPERATOR]
            assert all("database-changed" in relay.printed() for relay in relays)
            stage.judge(kept + lost)
        else:
            stage.wait_for(later, LIMIT_S)
            stage.judge(kept + lost + later)
            _require_listed(stage, relays, {tuple(event.id) for event in lost})
        assert logged(relays, "database_switched_over") == []


def _require_listed(stage: Stage, relays, lost: set[tuple[str, int]]) -> None:
    def keys(report):
        return {(event["persistence_id"], event["sequence_nr"]) for event in report["events"]}

    [line] = wait_until(lambda: logged(relays, "events_lost"), LIMIT_S, "the loss is logged")
    status = stage.bridge.end_of_call("status", "--json").json["journals"][0]["lost_events"]
    assert (keys(line), keys(status), status["count"]) == (lost, lost, len(lost))


@pytest.mark.slow
def test_patroni_keeps_the_slot_of_a_running_relay(start: Start) -> None:
    stage, cluster = start("postgresql", "wal", synchronous=False)
    with two_relays(stage, cluster):
        assert cluster.has_slot_after_pause()
        append(stage, events := rows("p", 3))
        stage.wait_for(events, LIMIT_S)
