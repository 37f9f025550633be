"""Which errors are outages.

A standby server or an unknown name is a wrong URL only until a relay has committed a cursor.
"""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from functools import partial
from threading import Barrier
from types import SimpleNamespace

import pytest

from bridge.config import Config, load_config
from bridge.core.relay.settings import RelaySettings
from bridge.drivers import failures
from bridge.journals.generic.session import GenericSession
from bridge.kafka.consume.membership import GroupInspector
from bridge.relay import factory, shard_factory
from bridge.relay.process.gate import RelayGate
from bridge.relay.process.instance import InstanceSettings
from bridge.relay.process.supervisor import RelaySupervisor
from bridge.relay.shard.reader import ShardReader
from bridge.relay.shard.runtime import ThreadRuntime
from tests.hostile.mysql import MYSQL_BRIDGE, MYSQL_BRIDGE_BINLOG
from tests.hostile.targets import BRIDGE, BRIDGE_GAPS, BRIDGE_WAL, GENERIC
from tests.integration.stage import Stage, rows
from tests.integration.standby import primary_server, standby_of
from tests.service.port import served
from tests.waiting import wait_until

_CATCH_UP = ("relay", "--until-caught-up")


@pytest.fixture
def impatient(monkeypatch):
    """Make a relay in this process give up at its second failure, and not after 30 s."""
    monkeypatch.setattr(shard_factory, "RelaySettings", partial(RelaySettings, start_limit_ms=0))
    monkeypatch.setattr(factory, "InstanceSettings", partial(InstanceSettings, start_limit_ms=0))


def _exit_code(bridge, command, code):
    failures._reached.clear()  # as in a new process
    ended = bridge.end_of_call(*command)
    assert code in ended.err, ended.err
    assert ("either" in ended.err and "url is wrong" in ended.err) == (ended.code == 4), ended.err
    return ended.code


@pytest.mark.usefixtures("impatient")
def test_a_name_that_does_not_resolve(database_url, kafka, app, tmp_path, dns):
    stage = Stage(tmp_path, database_url, kafka.bootstrap_servers, app)
    dns["db.test"] = socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    url = database_url.replace("127.0.0.1", "db.test")
    gone = stage.bridge.but_for("journals.orders.url", url, "gone")
    commands = (_CATCH_UP, ["relay"])
    assert [_exit_code(gone, one, "database-host") for one in commands] == [3, 3]
    stage.bridge.run(*_CATCH_UP)
    assert [_exit_code(gone, one, "database-host") for one in commands] == [4, 4]


@pytest.mark.usefixtures("impatient")
def test_a_postgres_standby(kafka, app, tmp_path):
    risks = {"accept_risks": ["standby-without-slot"]}  # this standby is never promoted
    wal = replace(BRIDGE_WAL, journal={**BRIDGE_WAL.journal, **risks})
    with primary_server() as primary, standby_of(primary) as standby:
        for target in (BRIDGE, BRIDGE_GAPS, wal, GENERIC):
            url, name = primary.create_database(), f"{app}-{target.name}"
            stage = Stage(tmp_path, url, kafka.bootstrap_servers, name, target=target)
            moved = target.address(url).replace(f":{primary.port}", f":{standby.server.port}")
            wrong = stage.bridge.but_for("journals.orders.url", moved, "wrong")
            standby.follow()
            assert _exit_code(wrong, _CATCH_UP, "database-not-primary") == 3, target.name
            standby.freeze()  # it lacks the witness, as a restored database would
            try:
                stage.bridge.run(*_CATCH_UP)
                assert _exit_code(wrong, _CATCH_UP, "database-not-primary") == 4, target.name
            finally:
                standby.resume()


def test_the_generic_backend_reports_from_a_standby_that_has_the_witness(kafka, app, tmp_path):
    with primary_server() as primary, standby_of(primary) as standby:
        url = primary.create_database()
        stage = Stage(tmp_path, url, kafka.bootstrap_servers, app, target=GENERIC)
        stage.bridge.call(*_CATCH_UP)
        standby.follow()
        moved = GENERIC.address(url).replace(f":{primary.port}", f":{standby.server.port}")
        reading = stage.bridge.but_for("journals.orders.url", moved, "reading")
        assert reading.end_of_call("status", "--json").json["journals"][0]["identity_ok"]


def test_a_run_that_is_to_end_does_so_if_the_server_turns_read_only(
    mysql, mysql_url, kafka, app, tmp_path, monkeypatch
):
    stage = Stage(tmp_path, mysql_url, kafka.bootstrap_servers, app, target=MYSQL_BRIDGE)
    read = ShardReader._read

    def demoted_first(*arguments):
        mysql.run("SET GLOBAL read_only = ON")
        return read(*arguments)

    _append(stage, 1)
    monkeypatch.setattr(ShardReader, "_read", demoted_first)
    monkeypatch.setattr(shard_factory, "RelaySettings", partial(RelaySettings, start_limit_ms=500))
    try:
        assert _exit_code(stage.bridge, _CATCH_UP, "database-not-primary") == 4
    finally:
        mysql.run("SET GLOBAL read_only = OFF")


@pytest.mark.usefixtures("impatient")
def test_the_last_relay_outlasts_an_outage_in_which_it_takes_over(
    mysql, mysql_url, kafka, app, tmp_path
):
    stage = Stage(tmp_path, mysql_url, kafka.bootstrap_servers, app, target=MYSQL_BRIDGE)
    config = load_config(stage.bridge.config, {})
    last = RelaySupervisor(config, "orders", lambda: config, ThreadRuntime())
    gate = RelayGate(lambda: last.config, "orders", last.wake)

    def create(config, owner):
        return factory.assemble_relay(
            config, "orders", until_caught_up=False, owner=owner, gate=gate
        )

    with stage.relay() as leader, gate.pauses.running(), ThreadPoolExecutor() as pool:
        stage.wait_for(_append(stage, 1))
        running = pool.submit(last.run, create, gate)
        try:
            wait_until(lambda: gate.stands_by and gate.verified, 60, "it stands by")
            mysql.run("SET GLOBAL read_only = ON")
            assert leader.terminate() == 0
            wait_until(lambda: last.held or running.done(), 60, "its first shard gives up")
            assert not running.done()
            mysql.run("SET GLOBAL read_only = OFF")
            stage.wait_for(_append(stage, 2))
        finally:
            mysql.run("SET GLOBAL read_only = OFF")
            last.stop()
        running.result()
    stage.judge()


def _append(stage, number):
    connection = stage.target.connect(stage.url)
    stage.target.append(connection, rows("a", 1, start=number))
    connection.close()
    return stage.stored()


@pytest.mark.parametrize(
    "target",
    [MYSQL_BRIDGE, pytest.param(MYSQL_BRIDGE_BINLOG, marks=pytest.mark.slow)],
    ids=["gaps", "binlog"],
)
def test_a_leader_its_standby_and_a_new_relay_outlast_a_read_only_server(
    target, logging_mysql, logged_url, kafka, app, tmp_path
):
    stage = Stage(tmp_path, logged_url, kafka.bootstrap_servers, app, target=target)

    def require_unready(relay):
        assert relay.wait_for_state("unavailable", "database-not-primary").status == 503
        relay.wait(lambda: "url is wrong" in str(relay.status()["error"]), "both causes")

    with served(stage.bridge, "leader") as leader:
        stage.wait_for(_append(stage, 1))
        with served(stage.bridge, "standby") as standby:
            standby.wait_for_state("standby")
            logging_mysql.run("SET GLOBAL read_only = ON")
            try:
                _append(stage, 2)  # administrators may still write
                with served(stage.bridge, "new") as new:
                    for relay in (leader, standby, new):
                        require_unready(relay)
                    assert leader.process.terminate() == 0
                    standby.wait(lambda: standby.lines("failed"), "the standby has the shard")
                    require_unready(standby)
                    logging_mysql.run("SET GLOBAL read_only = OFF")
                    stage.wait_for(_append(stage, 3))
                    for relay in (standby, new):
                        relay.wait(lambda r=relay: r.status()["ready"], "it is ready")
            finally:
                logging_mysql.run("SET GLOBAL read_only = OFF")
    stage.judge()


def _errors_of_crossed_updates(url):
    """Update two rows in opposite orders, in two sessions of the ordering `counter`."""
    with closing(GenericSession(url, "preparing")) as session, session.transaction() as connection:
        connection.exec_driver_sql("CREATE TABLE numbers (id int PRIMARY KEY, n int)")
        connection.exec_driver_sql("INSERT INTO numbers VALUES (1, 0), (2, 0)")
    each_holds_a_row = Barrier(2, timeout=60)

    def update(first, second):
        with closing(GenericSession(url, "updating")) as own, own.transaction() as connection:
            connection.exec_driver_sql(f"UPDATE numbers SET n = 1 WHERE id = {first}")
            each_holds_a_row.wait()
            connection.exec_driver_sql(f"UPDATE numbers SET n = 2 WHERE id = {second}")

    with ThreadPoolExecutor(2) as pool:
        updates = [pool.submit(update, 1, 2), pool.submit(update, 2, 1)]
    return [type(one.exception()) for one in updates if one.exception()]


def test_a_deadlock_through_sqlalchemy_is_no_outage_on_postgresql(database_url):
    assert _errors_of_crossed_updates(database_url) == [failures.DeadlockError]


def test_a_deadlock_through_sqlalchemy_is_no_outage_on_mysql(mysql_url):
    assert _errors_of_crossed_updates(mysql_url.partition("?")[0]) == [failures.DeadlockError]


@pytest.mark.parametrize(("owners", "is_alone"), [([], True), (["other"], False)])
def test_a_relay_awaits_the_rebalance_to_learn_whether_it_is_the_last(
    monkeypatch, owners, is_alone
):
    answers = iter([None, None, [SimpleNamespace(owner=owner) for owner in owners]])
    monkeypatch.setattr(GroupInspector, "members", lambda _: next(answers))
    journals = {"orders": {"url": "sqlite:///journal.db", "layout": "bridge"}}
    config = Config.model_validate(
        {"app": "shop", "kafka": {"bootstrap_servers": "localhost:1"}, "journals": journals}
    )
    assert RelayGate(lambda: config, "orders", lambda: None).is_alone() is is_alone
