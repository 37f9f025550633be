"""With default settings each style of handler is right, while three workers are killed in turn."""

import os
import random
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import accumulate
from pathlib import Path

import pytest

from bridge.writer import Event, append, read_events
from tests.django.settings import URL_VARIABLE
from tests.hostile import handler_styles
from tests.hostile.relays import Bridge, Relay, write_config
from tests.projections.stores.databases import run_sql, sync_engine, url_of
from tests.waiting import wait_until

_ENTITIES = [f"order-{number}" for number in range(30)]
_EVENTS_PER_KILL = 150
_LIMIT_S = 180


@pytest.mark.servers
@pytest.mark.timeout(2400)
@pytest.mark.parametrize(
    ("store", "kind", "kills"),
    [
        ("sqlalchemy", "psycopg", 1),
        pytest.param("django", "mariadb", 1, marks=pytest.mark.slow),
        *(
            pytest.param(store, kind, 6, marks=pytest.mark.slow)
            for store in ("sqlalchemy", "django")
            for kind in ("psycopg", "mariadb")
        ),
    ],
)
def test_each_read_model_is_the_fold_of_the_journal(
    store, kind, kills, kafka, app, tmp_path, request
):
    model, journal = url_of(request, kind), f"sqlite:///{tmp_path / 'journal.db'}"
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "bridge.log")
    options = {"app": app, "bootstrap_servers": kafka.bootstrap_servers, "partitions": 6}
    write_config(bridge.config, journal={"url": journal, "layout": "bridge"}, **options)
    for statement in handler_styles.TABLES:
        run_sql(model, statement)
    run_sql(journal, "PRAGMA journal_mode = WAL")
    bridge.call("init")
    rng, last, done = random.Random(kind), dict.fromkeys(_ENTITIES, 0), threading.Event()

    def write(entities):
        with sync_engine(journal).begin() as connection:
            for entity in entities:
                payload = {"amount": rng.randrange(1, 10**6)}
                events = [Event(payload=payload, type="Paid", tags=["orders"])]
                last[entity] = append(connection, entity, events, expected_sequence_nr=last[entity])

    def wait_for(what, condition):
        def holds():
            assert [worker.poll() for worker in workers] == [None] * 3, bridge.log.read_text()
            return condition()

        wait_until(holds, _LIMIT_S, what)

    def all_have_partitions():
        claims = [line for line in bridge.log.read_text().splitlines() if " claimed: " in line]
        return all(
            any(line.startswith(f"{worker.pid} ") and f"'{name}'" in line for line in claims)
            for worker in workers
            for name in handler_styles.STYLES
        )

    with ExitStack() as stack:
        log = stack.enter_context(bridge.log.open("ab"))
        application = stack.enter_context(ThreadPoolExecutor(1)).submit(_count_views, model, done)
        stack.callback(done.set)
        stack.enter_context(Relay(bridge))

        def start():
            worker = stack.enter_context(_worker(bridge, store, model, log))
            stack.callback(worker.kill)
            return worker

        write(_ENTITIES)
        workers = [start() for _ in range(3)]
        for kill in range(kills):
            wait_for("all workers have partitions", all_have_partitions)
            enough = sum(last.values()) + _EVENTS_PER_KILL + rng.randrange(_EVENTS_PER_KILL // 2)
            write(rng.choices(_ENTITIES, k=2 * _EVENTS_PER_KILL))
            while (seen := _invoices(model)) < enough:  # only a stall fails, not a slow machine
                wait_for(f"over {seen} invoices", lambda n=seen: _invoices(model) > n)
            workers[kill % 3].kill()
            workers[kill % 3] = start()
        with sync_engine(journal).connect() as connection:
            amounts = [
                e.json()["amount"] for one in _ENTITIES for e in read_events(connection, one)
            ]
        heads = "SELECT SUM(sequence_nr) FROM bridge_projection_heads"
        everything = len(amounts) * len(handler_styles.STYLES)
        # The limit is for a stall: the style that waits applies about one event a second.
        while (applied := run_sql(model, heads)[0][0]) < everything:
            wait_for("more events are applied", lambda n=applied: run_sql(model, heads)[0][0] > n)
        assert applied == everything

    total = sum(amounts)
    assert dict(run_sql(model, "SELECT name, n FROM totals")) == {
        "write-back": total,
        "lock": 0,
        "increment": total,
        "wait": total,
        "prices": 6 * total,
    }
    numbers = run_sql(model, "SELECT number FROM invoices ORDER BY 1")
    assert [number for (number,) in numbers] == list(range(1, len(amounts) + 1))
    added, balances = zip(*run_sql(model, "SELECT * FROM balances ORDER BY balance"), strict=True)
    assert (sorted(added), balances) == (sorted(amounts), tuple(accumulate(added)))
    assert run_sql(model, "SELECT views FROM prices") == 2 * [(application.result(),)]


def _invoices(url):
    return run_sql(url, "SELECT count(*) FROM invoices")[0][0]


def _count_views(url, done):
    """Update the prices in the order opposite to the handler's reads; any error ends this."""
    transactions = 0
    with sync_engine(url).connect() as connection:
        while not done.wait(0.03):
            with connection.begin():
                for id_ in (2, 1):
                    connection.exec_driver_sql(
                        f"UPDATE prices SET views = views + 1 WHERE id = {id_}"
                    )
            transactions += 1
    return transactions


def _worker(bridge, store, url, log):
    inherited = {k: v for k, v in os.environ.items() if not k.startswith("BRIDGE_")}
    arguments = [bridge.config] if store == "django" else [bridge.config, url]
    return subprocess.Popen(
        [sys.executable, "-m", handler_styles.__name__, *arguments],
        cwd=Path(__file__).parents[2],
        env=inherited | {URL_VARIABLE: url, "DJANGO_SETTINGS_MODULE": "tests.django.settings"},
        stdout=log,
        stderr=log,
    )
