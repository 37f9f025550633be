"""A database killed under load: nothing durable is lost, nothing that vanished stays published."""

from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.hostile.cleaned import CLEANED_BINLOG, CLEANED_WAL, marking, shaped, waiting_rows
from tests.hostile.relays import Relay
from tests.integration.cleaned_stage import open_stage
from tests.integration.deletions import deletions_checked
from tests.integration.load import Load
from tests.integration.stage import DEFAULTS, Stage
from tests.services import KafkaBroker, PostgresFactory, PostgresServer
from tests.services.mysql import READABLE_LOG
from tests.waiting import wait_until

_ROWS_BETWEEN = 250
_UNFLUSHED = {"synchronous_commit": "off", "wal_writer_delay": "10s"}


def _beside_clean_up(few: Any, many: Any) -> pytest.MarkDecorator:
    """Crash one journal a few times, and another often. One deletes, and the other marks."""
    # Each crash interrupts a round, and a busy machine spaces the rounds out.
    slow = [pytest.mark.slow, pytest.mark.timeout(1_200)]
    cases = [
        pytest.param(few, 3, marks=pytest.mark.timeout(600), id=few.name),
        pytest.param(many, 12, marks=slow, id=many.name),
    ]
    return pytest.mark.parametrize(("target", "kills"), cases)


@pytest.mark.parametrize(
    ("settings", "kills"),
    [
        pytest.param(_UNFLUSHED, 3, id="unflushed"),
        pytest.param({}, 12, id="synchronous-many", marks=pytest.mark.slow),
        pytest.param(_UNFLUSHED, 12, id="unflushed-many", marks=pytest.mark.slow),
    ],
)
def test_a_crash_of_the_database_loses_nothing_and_leaves_nothing_that_vanished(
    settings: Mapping[str, str],
    kills: int,
    *,
    private_postgres: PostgresFactory,
    kafka: KafkaBroker,
    app: str,
    tmp_path: Path,
) -> None:
    server = private_postgres(settings)
    stage = Stage(tmp_path, server.create_database(), kafka.bootstrap_servers, app)
    with stage.relay() as relay:
        with Load(stage.url, asynchronous=bool(settings)) as load:
            for _ in range(kills):
                _crash(server, stage, load, relay)
            _wait_for_more(load, relay)
        stage.wait_for(stage.stored())
        relay.check_alive()
    assert len(stage.stored()) > kills * _ROWS_BETWEEN // 4
    stage.judge()


@_beside_clean_up(shaped(CLEANED_WAL), marking(CLEANED_WAL))
def test_the_clean_up_survives_crashes_of_postgresql(
    target, kills, private_postgres, kafka, app, tmp_path
):
    _crash_beside_clean_up(private_postgres(_UNFLUSHED), target, kills, kafka, app, tmp_path)


@_beside_clean_up(marking(CLEANED_BINLOG), CLEANED_BINLOG)
def test_the_clean_up_survives_crashes_of_mysql(target, kills, private_mysql, kafka, app, tmp_path):
    _crash_beside_clean_up(private_mysql(READABLE_LOG), target, kills, kafka, app, tmp_path)


def _crash_beside_clean_up(server, target, kills, kafka, app, tmp_path):
    """Require that no event suffers, no row is deleted or marked early, and none is left."""
    url, servers = server.create_database(), kafka.bootstrap_servers
    stage = open_stage(tmp_path, url, servers, app, target=target, more=DEFAULTS)
    with stage.relay("a") as first, stage.relay("b") as second, deletions_checked(stage):
        with Load(url, asynchronous=isinstance(server, PostgresServer), target=target) as load:
            for _ in range(kills):
                _wait_for_more(load, first)
                _wait_for_a_deletion(stage, second)
                server.kill()
                server.start()
            _wait_for_more(load, first)
        stage.wait_for(stage.stored(), 120)
    stage.judge()
    print(f"{kills} crashes, {len(stage.stored())} events: none lost, duplicated or deleted early")


def _wait_for_a_deletion(stage: Stage, relay: Relay) -> None:
    """Return while a round of the clean-up is at work, or just after it."""
    with closing(stage.target.connect(stage.url)) as connection:

        def oldest() -> int | None:
            relay.check_alive()
            return next(iter(connection.execute(waiting_rows("min(id)"))))[0]

        before = oldest()
        wait_until(lambda: oldest() != before, 120, "the clean-up deletes or marks rows")


def _crash(server: PostgresServer, stage: Stage, load: Load, relay: Relay) -> None:
    """Crash the server right after transactions that raise xmax and leave no trace."""
    _wait_for_more(load, relay)
    stage.wait_for_traffic(relay)
    with stage.connect() as connection:
        for _ in range(20):
            connection.execute("SELECT pg_current_xact_id()")
            connection.rollback()
            connection.execute("SELECT pg_current_xact_id()")
            connection.commit()
    server.kill()
    server.start()


def _wait_for_more(load: Load, relay: Relay) -> None:
    enough = load.committed + _ROWS_BETWEEN

    def reached() -> bool:
        relay.check_alive()
        return load.committed >= enough

    wait_until(reached, 60, f"{enough} rows")
