"""Copies of a database: standbys that must have a row first, a promoted one, a restored one."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Any

import psycopg
import pytest
from ruamel.yaml import YAML

from bridge.admin.fenced_commit import CursorUpdate
from bridge.config import load_config
from bridge.ops.reanchor.reanchorer import Reanchorer
from bridge.records.outbound import OutboundRecord
from tests.hostile.relays import Bridge, Relay
from tests.hostile.targets import BRIDGE
from tests.integration.stage import Stage, event_ids, rows
from tests.integration.standby import Backup, Standby, primary_server, standby_of
from tests.services import KafkaBroker, PostgresServer
from tests.waiting import wait_until

_SETUP, _OPERATOR = 3, 6
_WITNESS_LIMIT_S = 60.0
_TAKE_ID = "SELECT pg_current_xact_id()::text::bigint"


@pytest.fixture(scope="module")
def primary() -> Iterator[PostgresServer]:
    """A primary that outlives the standbys."""
    with primary_server() as server:
        yield server


@dataclass(frozen=True)
class Stages:
    """A factory for stages."""

    folder: Path
    bootstrap_servers: str
    app: str

    def stage(self, url: str, **journal: Any) -> Stage:
        """A stage on this database, with further keys of its journal's section."""
        keys = {"url": url, "layout": "bridge", **journal}
        more = {"journals": {"orders": keys}}
        return Stage(self.folder, url, self.bootstrap_servers, self.app, more=more)


@pytest.fixture
def stages(tmp_path: Path, kafka: KafkaBroker, app: str) -> Stages:
    """On the shared brokers."""
    return Stages(tmp_path, kafka.bootstrap_servers, app)


def _elsewhere(stage: Stage, url: str) -> Bridge:
    """Return the same relay with another database URL."""
    yaml = YAML(typ="safe")
    config = yaml.load(stage.bridge.config)
    config["journals"]["orders"]["url"] = url
    path = stage.bridge.config.with_name("elsewhere.yaml")
    yaml.dump(config, path)
    return replace(stage.bridge, config=path, log=path.with_suffix(".log"))


def _database_of(url: str) -> str:
    return url.rpartition("/")[2]


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "ordering", ["auto", *(pytest.param(one, marks=pytest.mark.slow) for one in ("gaps", "wal"))]
)
@pytest.mark.slow
def test_nothing_is_published_before_the_standby_has_it(
    primary: PostgresServer, stages: Stages, ordering: str
) -> None:
    with standby_of(primary) as standby:
        keys = {"durability": {"standbys": 1}, "accept_risks": ["standby-without-slot"]}
        stage = stages.stage(primary.create_database(), ordering=ordering, **keys)
        first = rows("first", 3)
        stage.append(first)
        with stage.relay() as relay:
            stage.wait_for(first)
            _require_held_back(stage, standby, relay)
            assert relay.terminate() == 0
        assert len(stage.records()) == len(stage.stored())
        stage.judge()


def _require_held_back(stage: Stage, standby: Standby, relay: Relay) -> None:
    standby.freeze()
    try:
        committed = rows("held-back", 5)
        stage.append(committed)
        length = stage.reader.log_length(stage.topic(), 1)
        wait_until(
            lambda: "0 of 1 standby has" in relay.printed(), 30, "the relay gives up waiting"
        )
        relay.check_alive()
        assert set(stage.stored()) >= set(committed)
        assert stage.reader.log_length(stage.topic(), 1) == length
    finally:
        standby.resume()
    stage.wait_for(committed)


def test_a_standby_is_refused_and_identified_as_one(
    primary: PostgresServer, stages: Stages
) -> None:
    stage = stages.stage(primary.create_database())
    stage.append(rows("p", 2))
    with standby_of(primary) as standby:
        bridge = _elsewhere(stage, standby.server.url(_database_of(stage.url)))
        refused = bridge.end_of_run("relay", "--until-caught-up")
        assert refused.code == _SETUP, refused
        assert "is a standby" in refused.err
        assert "writable primary" in refused.err
        checked = bridge.end_of_call("check", "--connect")
        assert (checked.code, "standby" in checked.out) == (_SETUP, True), checked
    assert stage.reader.log_length(stage.topic(), 1) == 0


def test_a_promoted_standby_is_accepted_only_on_proof(
    primary: PostgresServer, stages: Stages
) -> None:
    stage = stages.stage(primary.create_database())
    role = stage.app.replace("-", "_")
    with stage.connect(autocommit=True) as connection:
        connection.execute(f"CREATE ROLE {role} LOGIN")
    stage.bridge.call("init", "--relay-role", role)
    stage.append(rows("p", 3))
    with standby_of(primary) as standby:
        unprivileged = _elsewhere(stage, stage.url.replace("postgres@", f"{role}@"))
        assert "may not read the timeline history" in unprivileged.call("check", "--connect")
        unprivileged.run("relay", "--until-caught-up")
        standby.follow()
        standby.promote()
        url = standby.server.url(_database_of(stage.url))
        promoted = _elsewhere(stage, url.replace("postgres@", f"{role}@"))
        _require_stopped(promoted, "timeline is 2, the cursor was written for 1, and the role may")
        with psycopg.connect(url) as connection:
            connection.execute(f"GRANT EXECUTE ON FUNCTION pg_read_file(text) TO {role}")
            BRIDGE.append(connection, rows("p", 1, start=4))
        assert promoted.end_of_call("status", "--json").json["journals"][0]["identity_ok"]
        passed = promoted.end_of_run("relay", "--until-caught-up")
        assert (passed.code, "database_switched_over" in passed.err) == (0, True), passed
        assert (promoted.verify()["records"], promoted.verify()["lost"]) == (4, 0)
        _require_stopped(stage.bridge, "that timeline is not in the server's history")


@pytest.mark.slow
def test_reanchoring_follows_a_promotion_and_the_way_back(
    primary: PostgresServer, stages: Stages
) -> None:
    stage = stages.stage(primary.create_database())
    stage.append(rows("p", 3))
    with standby_of(primary) as standby:
        stage.bridge.run("relay", "--until-caught-up")
        standby.follow()
        standby.promote()
        url = standby.server.url(_database_of(stage.url))
        _fail_over_and_back(stage, _elsewhere(stage, url), url)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_a_promoted_standby_lacks_the_slot(primary: PostgresServer, stages: Stages) -> None:
    """Slots remain on the old primary; unpublished rows are still in the table."""
    stage = stages.stage(
        primary.create_database(), ordering="wal", accept_risks=["standby-without-slot"]
    )
    stage.append(rows("p", 3))
    with standby_of(primary) as standby:
        stage.bridge.run("relay", "--until-caught-up")
        stage.append(rows("p", 2, start=4))
        standby.follow()
        standby.promote()
        url = standby.server.url(_database_of(stage.url))
        promoted = _elsewhere(stage, url)
        _require_stopped(promoted, "this server has replaced another one")
        promoted.run("init")
        refused = promoted.end_of_run("relay", "--until-caught-up")
        assert (refused.code, "reanchor" in refused.err) == (_OPERATOR, True), refused
        promoted.run("cursors", "reanchor", "--yes")
        with psycopg.connect(url) as connection:
            BRIDGE.append(connection, rows("p", 1, start=6))
        promoted.run("relay", "--until-caught-up")
        report = promoted.verify()
        assert (report["records"], report["missing"], report["lost"]) == (6, 0, 0)


def _fail_over_and_back(stage: Stage, promoted: Bridge, url: str) -> None:
    """Resume after the failover, which loses nothing, then fail back, which loses one event."""
    promoted.run("cursors", "reanchor", "--same-history", "--yes")
    with psycopg.connect(url) as connection:
        BRIDGE.append(connection, rows("p", 1, start=4))
    promoted.run("relay", "--until-caught-up")
    assert (promoted.verify()["records"], promoted.verify()["lost"]) == (4, 0)
    refused = stage.bridge.end_of_call("cursors", "reanchor", "--same-history", "--yes")
    assert refused.code == _OPERATOR, refused
    stage.bridge.run("cursors", "reanchor", "--yes")
    stage.append(rows("p", 2, start=4))
    stage.bridge.run("relay", "--until-caught-up")
    assert stage.bridge.verify()["lost"] == 1
    stage.judge_payloads(late=1)


def _require_stopped(bridge: Bridge, why: str) -> None:
    """The relay, `status` and `check` all say why this is not the cursor's database."""
    relay = bridge.end_of_run("relay", "--until-caught-up")
    assert relay.code == _OPERATOR, relay
    assert why in relay.err
    status = bridge.end_of_call("status")
    assert (status.code, why in status.out) == (_OPERATOR, True), status
    checked = bridge.end_of_call("check", "--connect")
    assert (checked.code, why in checked.out) == (_SETUP, True), checked


def _before_the_first_relay(stage: Stage) -> None:
    """The copy holds no witness at all."""
    stage.append(rows("p", 3))


def _after_a_relay(stage: Stage) -> None:
    """The copy holds the first witness; a later cursor names a fresh one."""
    stage.append(rows("p", 3))
    stage.bridge.run("relay", "--until-caught-up")


@pytest.mark.parametrize(
    ("prepare", "renewals"),
    [
        pytest.param(
            _before_the_first_relay, 0, id="before-the-first-relay", marks=pytest.mark.slow
        ),
        pytest.param(_after_a_relay, 1, id="after-a-relay"),
    ],
)
def test_the_witness_detects_a_restored_database_that_has_new_writes(
    prepare: Callable[[Stage], None], renewals: int, stages: Stages
) -> None:
    """Same system id, same timeline, and ahead of the cursor: nothing else reveals it."""
    with primary_server() as server:
        stage = stages.stage(server.create_database())
        prepare(stage)
        backup = Backup(server)
        _publish_until_renewed(stage, renewals)
        published = event_ids(stage.records())
        newest = _use_ids(stage, 1)
        backup.restore()
        wait_until(lambda: _use_ids(stage, 100) > newest + 10, 60, "more than the cursor knows")
        stage.append([*rows("p", 5, start=4), *rows("lost", 1)])
        _require_stopped(stage.bridge, "the witness that the cursor names is missing")
        assert event_ids(stage.records()) == published
        _reanchor_with_interruptions(stage)
        stage.append(rows("lost", 1, start=2))
        stage.bridge.run("relay", "--until-caught-up")
        stage.judge_payloads(late=2)
        lost = sum(event.persistence_id == "lost" for event in published)
        assert stage.bridge.verify()["lost"] == lost


class _BrokenOffError(Exception):
    pass


class _Fragile(Reanchorer):
    """Fails before its transaction number `left`."""

    left = 0

    def _commit(
        self, shard: int, change: CursorUpdate, records: Sequence[OutboundRecord] = ()
    ) -> None:
        if self.left == 0:
            raise _BrokenOffError
        self.left -= 1
        super()._commit(shard, change, records)


def _reanchor_with_interruptions(stage: Stage) -> None:
    """Re-anchor, interrupted after one transaction, then after two, and so on."""
    for limit in count(1):
        reanchorer = _Fragile(load_config(stage.bridge.config, {}), "orders")
        reanchorer.left = limit
        try:
            reanchorer.run()
        except _BrokenOffError:
            refused = stage.bridge.end_of_run("relay", "--until-caught-up")
            assert (refused.code, "reanchor" in refused.err) == (_OPERATOR, True), refused
        else:
            assert limit > 2
            return
        finally:
            reanchorer.close()


def _publish_until_renewed(stage: Stage, renewals: int) -> None:
    """Let a relay publish rows that the copy lacks, the last ones under a fresh witness."""
    with stage.relay() as relay:
        witnesses: set[str | None] = {wait_until(lambda: _witness(stage), 30, "a witness")}
        numbers = iter(range(1, 10_000))

        def renewed() -> bool:
            relay.check_alive()
            stage.append(rows("lost", 1, start=next(numbers)))
            witnesses.add(_witness(stage))
            return len(witnesses) > renewals

        wait_until(renewed, _WITNESS_LIMIT_S, f"{renewals} fresh witnesses")
        stage.append(rows("lost", 1, start=next(numbers)))  # read after the fresh one was written
        stage.wait_for(stage.stored())
        assert relay.terminate() == 0


def _use_ids(stage: Stage, number: int) -> int:
    """Consume `number` transaction ids, at least one; return the last."""
    with stage.connect(autocommit=True) as connection:
        taken = [connection.execute(_TAKE_ID).fetchone() for _ in range(number)]
    last = taken[-1]
    assert last is not None
    return int(last[0])


def _witness(stage: Stage) -> str | None:
    query = "SELECT value FROM bridge_state WHERE app = %s AND key = 'witness'"
    with stage.connect() as connection:
        row = connection.execute(query, [stage.app]).fetchone()
    return None if row is None else str(row[0])
