"""Three `manage.py bridge project` workers are killed in turn, while the application appends."""

import os
import random
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest
from django.db import connection, transaction

from bridge.writer import Event, append, read_events
from tests.django.conftest import DATABASES
from tests.django.fold import add, names_of
from tests.django.models import Total
from tests.django.settings import URL_VARIABLE
from tests.hostile.relays import Bridge, Relay, write_config
from tests.waiting import wait_until

_KILLS, _EVENTS_PER_KILL = 9, 300
_ENTITIES = [f"order-{number}" for number in range(60)]


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("url", DATABASES[1:3], indirect=True)
def test_the_read_model_is_the_fold_of_the_journal(migrated, kafka, app, tmp_path):
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "bridge.log")
    journal = {"url": migrated, "layout": "bridge"}
    write_config(
        bridge.config,
        app=app,
        bootstrap_servers=kafka.bootstrap_servers,
        journal=journal,
        partitions=6,
    )
    rng, last = random.Random(1), dict.fromkeys(_ENTITIES, 0)
    with ExitStack() as stack:
        log = stack.enter_context(bridge.log.open("ab"))
        stack.enter_context(Relay(bridge))

        def start():
            worker = stack.enter_context(_worker(bridge, migrated, log))
            stack.callback(worker.kill)
            return worker

        def wait_for(events):
            def reached():
                assert [worker.poll() for worker in workers] == [None] * 3, bridge.log.read_text()
                return Total.objects.filter(name="all", events__gte=events).exists()

            wait_until(reached, 60, f"{events} events are applied")

        workers = [start() for _ in range(3)]
        for kill in range(_KILLS):
            with transaction.atomic():
                for entity in rng.choices(_ENTITIES, k=_EVENTS_PER_KILL):
                    payload = {"amount": rng.randrange(10**6)}
                    events = [Event(payload=payload, type="Paid", tags=["orders"])]
                    seen = last[entity]
                    last[entity] = append(connection, entity, events, expected_sequence_nr=seen)
            wait_for(kill * _EVENTS_PER_KILL + rng.randrange(1, _EVENTS_PER_KILL // 2))
            workers[kill % 3].kill()
            workers[kill % 3] = start()
        wait_for(_KILLS * _EVENTS_PER_KILL)
        wait_until(lambda: bridge.log.read_text().count('"started"') > 3 + _KILLS, 60)
        for worker in workers:
            worker.terminate()
        assert [worker.wait(60) for worker in workers] == [0] * 3
    assert '"event_failed"' not in bridge.log.read_text()
    expected = {}
    for entity in _ENTITIES:
        for event in read_events(connection, entity):
            amount = event.json()["amount"]
            for name in names_of(entity, amount):
                add(expected.setdefault(name, Total(name)), amount)
    assert expected["all"].events == _KILLS * _EVENTS_PER_KILL
    assert _rows(Total.objects.all()) == _rows(expected.values())


def _worker(bridge, url, log):
    inherited = {k: v for k, v in os.environ.items() if not k.startswith("BRIDGE_")}
    arguments = ["bridge", "-c", bridge.config, "project", "tests.django.fold:totals"]
    return subprocess.Popen(
        [sys.executable, "-m", "django", *arguments],
        cwd=Path(__file__).parents[2],
        env=inherited | {URL_VARIABLE: url, "DJANGO_SETTINGS_MODULE": "tests.django.settings"},
        stdout=log,
        stderr=log,
    )


def _rows(totals):
    return {total.name: (total.events, total.amount, total.digest) for total in totals}
