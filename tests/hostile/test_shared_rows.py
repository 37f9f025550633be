"""Three workers are killed again and again while their ORM handler changes rows that they share."""

import random
from contextlib import ExitStack

import pytest

from tests.hostile import shared_rows
from tests.hostile.relays import Bridge, Relay, write_config
from tests.hostile.targets import BRIDGE
from tests.hostile.writers import HostileWriters
from tests.projections.stores.databases import run_sql, url_of
from tests.waiting import wait_until

_PROJECT = ("project", shared_rows.TARGET)
_ROWS, _KILLS = 12_000, 6
_LIMIT_S = 300.0


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("kind", ["psycopg", "mariadb"])
def test_the_read_model_is_the_fold_of_the_journal(
    kind, database_url, kafka, app, tmp_path, monkeypatch, request
):
    bridge, model = Bridge(tmp_path / "bridge.yaml", tmp_path / "bridge.log"), url_of(request, kind)
    journal = {"url": database_url, **BRIDGE.journal}
    servers = kafka.bootstrap_servers
    write_config(bridge.config, app=app, bootstrap_servers=servers, journal=journal, partitions=6)
    monkeypatch.setenv(shared_rows.DATABASE, model)
    shared_rows.prepare(model)
    with BRIDGE.writer(database_url) as writer_url, ExitStack() as lives:
        bridge.call("init")
        BRIDGE.grant(database_url, writer_url)
        writers = HostileWriters(writer_url, BRIDGE, _ROWS, seed=3)
        lives.callback(writers.abandon)
        lives.enter_context(Relay(bridge, "relay"))
        workers = [lives.enter_context(Relay(bridge, *_PROJECT)) for _ in range(3)]
        writers.start()
        rng = random.Random(kind)
        for life in range(1, _KILLS + 1):
            enough = _ROWS * life // (_KILLS + 2) + rng.randint(0, 50)

            def reached(enough=enough):
                for worker in workers:
                    worker.check_alive()
                return sum(n for n, _ in shared_rows.applied(model).values()) >= enough

            wait_until(reached, _LIMIT_S, f"{enough} events are applied")
            workers.pop(rng.randrange(3)).kill()
            workers.append(lives.enter_context(Relay(bridge, *_PROJECT)))
        written = writers.ground_truth(_LIMIT_S)
        wait_until(lambda: reached(len(written)), _LIMIT_S, "all events are counted")
    bridge.run(*_PROJECT, "--until-caught-up", timeout_s=_LIMIT_S)
    assert shared_rows.applied(model) == shared_rows.expected(written)
    assert min(run_sql(model, "SELECT epoch FROM bridge_projection_offsets")) > (1,)
