"""`bridge projection`, and a projection inside an application, on real servers."""

import asyncio
import itertools
import sys
from contextlib import closing, nullcontext
from dataclasses import replace

import psycopg
import pytest
from confluent_kafka import Consumer, TopicPartition
from ruamel.yaml import YAML
from sqlalchemy.exc import ProgrammingError

from bridge.core.model.backoff import Backoff
from bridge.core.model.murmur2 import partition_of
from bridge.errors import OperatorError, UnavailableError
from bridge.projections import MemoryStore, Projection, SqlStore
from bridge.projections.stores.base import BusyError
from tests.hostile.relays import Bridge
from tests.logs.capture import capture_logs
from tests.projections.shop import Shop, catch_up, numbers, soon
from tests.waiting import wait_until

_MODULE = """
from pathlib import Path
from sqlalchemy import text
from bridge.projections import Projection, SqlStore

async def apply(event, tx):
    table = "absent" if event.persistence_id + "/" + str(event.sequence_nr) in bad() else "applied"
    row = dict(e=event.persistence_id, n=event.sequence_nr)
    await tx.execute(text(f"INSERT INTO {{table}} VALUES (DEFAULT, :e, :n, '')"), row)

def bad():
    return Path({bad!r}).read_text().split()

async def empty(tx):
    await tx.execute(text("DELETE FROM applied"))

def projection(tags=("orders",), **options):
    store = SqlStore({url!r})
    return Projection("totals", tags, apply, store, attempts=1, on_reset=empty, **options)

stops, goes_on = projection(on_error="stop"), projection(on_error="dead_letter")
blocks, other_tags = projection(), projection(["red"])
"""


class Commands:
    """Runs commands on the projections of `_MODULE`, whose handler fails at the events in `bad`."""

    def __init__(self, shop, model, folder):
        self.module = f"model_{shop.config.app.replace('-', '_')}"
        self.bad = folder / "bad"
        self.bad.write_text("anna/3")
        (folder / f"{self.module}.py").write_text(_MODULE.format(url=model.url, bad=str(self.bad)))
        self.bridge = Bridge(folder / "bridge.yaml", folder / "log")
        journals = {"orders": {"url": "sqlite:///journal.db", "layout": "bridge"}}
        kafka = {"bootstrap_servers": shop.config.kafka.bootstrap_servers}
        config = {"app": shop.config.app, "kafka": kafka, "journals": journals}
        YAML(typ="safe").dump(config, self.bridge.config)

    def __call__(self, command, name, *more):
        return self.bridge.end_of_call(
            "projection", *command.split(), f"{self.module}:{name}", *more
        )

    def load(self, name):
        return getattr(__import__(self.module), name)


@pytest.fixture
def run(shop, model, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [str(tmp_path), *sys.path])
    shop.publish([*numbers("anna", 1, 4), *numbers("bert", 1, 2)])
    return Commands(shop, model, tmp_path)


def test_status_shows_the_error_and_skip_passes_it(run, shop, model):
    assert run("status", "stops", "--json").json["lag"] == 7  # with the transaction's marker
    assert "blocked at no event" in run("skip", "stops", "--yes").err
    where = rf"ProgrammingError at {run.module}.py:9 \(SQLSTATE 42P01\)"
    with pytest.raises(OperatorError, match=where):
        catch_up(run.load("stops"), shop.config)
    (partition,) = run("status", "stops", "--json").json["partitions"]
    assert (partition["offset"], partition["lag"], partition["owner"]) == (2, 5, None)
    error = partition["last_error"]
    assert (error["persistence_id"], error["sequence_nr"], error["blocking"]) == ("anna", 3, True)
    assert "blocked by offset 2" in run("status", "stops").out

    assert run("skip", "stops").code == 2  # no terminal to confirm on
    assert run("skip", "stops", "--yes", "--note", "refunded").code == 0
    catch_up(run.load("stops"), shop.config)
    assert model.applied() == [*numbers("anna", 1, 2), ("anna", 4), *numbers("bert", 1, 2)]
    (audit,) = run("dlq list", "stops", "--json").json["skipped"]
    assert (audit["sequence_nr"], audit["note"], "@" in audit["by"]) == (3, "refunded", True)


@pytest.mark.parametrize("remedy", ["repair", "skip"])
def test_a_failing_event_blocks_until_it_is_applied_or_skipped(run, shop, model, remedy):
    async def play():
        async with run.load("blocks").running(shop.config, restart=remedy == "skip") as running:
            with pytest.raises(OperatorError, match="event 'anna'/3") as caught:
                await running.until_caught_up()
            assert isinstance(caught.value.__cause__, ProgrammingError)

            async def error():
                return running.health.error

            blocked = await soon(error, "the worker is not ready")
            assert "'anna'/3" in blocked.what
            assert "SQLSTATE 42P01" in blocked.what
            assert (running.health.ready, running.health.restarts) == (False, 0)
            if remedy == "skip":
                assert (await asyncio.to_thread(run, "skip", "stops", "--yes")).code == 0
            else:
                run.bad.write_text("")
            await running.until_caught_up()
            assert running.health.ready

    asyncio.run(asyncio.wait_for(play(), 60))
    assert len(model.applied()) == (5 if remedy == "skip" else 6)


def test_a_record_that_is_no_event_blocks_until_it_is_skipped(run, shop, model):
    shop.publish_raw("orders", b"key", b"value")

    async def play():
        async with run.load("goes_on").running(shop.config) as running:
            with pytest.raises(OperatorError, match="not an event"):
                await running.until_caught_up()
            assert (await asyncio.to_thread(run, "skip", "stops", "--yes")).code == 0
            await running.until_caught_up()

            async def is_ready():
                return running.health.ready

            await soon(is_ready, "the worker is ready")

    asyncio.run(asyncio.wait_for(play(), 60))
    assert len(model.applied()) == 4


def test_waiting_ends_if_another_worker_is_blocked(run, shop, model):
    # Of two workers only one gets the topic's single partition.
    one, other = (replace(run.load("blocks"), store=SqlStore(model.url)) for _ in range(2))

    async def play():
        async with one.running(shop.config) as first, other.running(shop.config) as second:
            waits = (first.until_caught_up(), second.until_caught_up())
            return await asyncio.gather(*waits, return_exceptions=True)

    for error in asyncio.run(asyncio.wait_for(play(), 60)):
        assert "event 'anna'/3" in error.what
        assert error.exit_code == 6


def test_dead_letters_are_listed_retried_and_discarded(run, shop, model):
    catch_up(run.load("goes_on"), shop.config)
    assert run("status", "goes_on", "--json").json["dead_letters"] == 2
    assert "'anna'/3 (happened) and 1 later event," in run("dlq list", "goes_on").out
    assert run("dlq retry", "goes_on", "--all").code == 6
    for mistake in (("dlq retry",), ("dlq retry", "bert"), ("dlq discard", "anna", "4")):
        assert run(mistake[0], "goes_on", *mistake[1:]).code == 2

    run.bad.write_text("anna/4")
    assert run("dlq discard", "goes_on", "anna", "3").code == 6
    run.bad.write_text("")
    assert run("dlq retry", "goes_on", "anna").out == "'anna': 1 event applied\n"
    assert model.applied() == [*numbers("anna", 1, 2), *numbers("bert", 1, 2), ("anna", 4)]
    assert run("dlq list", "goes_on", "--json").json["waiting"] == []


def test_an_idle_worker_follows_a_reset_and_mirrors_its_offsets(run, shop, model):
    run.bad.write_text("")
    group = {"bootstrap.servers": shop.config.kafka.bootstrap_servers}
    group["group.id"] = f"{shop.config.app}--projection--totals"

    def operate():
        (partition,) = run("status", "goes_on", "--json").json["partitions"]
        assert (partition["lag"], partition["owner"][:7]) == (0, "bridge-")
        with closing(Consumer(group)) as consumer:
            place = [TopicPartition(shop.topic("orders"), 0)]
            wait_until(lambda: consumer.committed(place, 30)[0].offset == 7, 30, "the mirror")
        with psycopg.connect(model.url) as connection:
            connection.execute("UPDATE applied SET entity = 'wrong'")
        assert run("reset", "goes_on", "--yes", "--wait").out.endswith("caught up\n")

    async def play():
        async with run.load("stops").running(shop.config) as running:
            await running.until_caught_up()
            await asyncio.to_thread(operate)

    asyncio.run(play())
    assert model.applied() == [*numbers("anna", 1, 4), *numbers("bert", 1, 2)]


def test_changed_tags_are_refused_until_a_reset(run, shop, model):
    catch_up(run.load("goes_on"), shop.config)
    with pytest.raises(OperatorError, match=r"(?s)orders, but now reads red:.*projection reset"):
        catch_up(run.load("other_tags"), shop.config)
    assert "none of its topics exists" in run("reset", "other_tags", "--yes").err
    shop.publish(numbers("cleo", 1, 1), ["red"])
    assert run("reset", "other_tags", "--yes").code == 0
    catch_up(run.load("other_tags"), shop.config)
    assert model.applied() == [("cleo", 1)]


def test_a_reset_is_refused_if_the_first_records_are_gone(run, shop, model):
    catch_up(run.load("goes_on"), shop.config)
    shop.delete_records("orders", 1)
    refused = run("reset", "goes_on", "--yes")
    assert (refused.code, "would lack the earlier events" in refused.err) == (6, True)
    assert len(model.applied()) == 4


def test_a_tag_without_a_topic_is_reported_by_the_shortest_run(shop, model):
    with capture_logs() as lines:
        catch_up(model.projection(tags=["odrers"]), shop.config)
    missing = [line["topics"] for line in lines if line["event"] == "topics_missing"]
    assert missing[0] == [shop.topic("odrers")]
    shop.publish(numbers("anna", 1, 1))
    catch_up(model.projection(), shop.config)  # nothing was applied, so the tags may change
    assert model.applied() == [("anna", 1)]


def test_it_restarts_itself_and_shows_its_health(run, shop, model, monkeypatch):
    monkeypatch.setattr("bridge.projections.restarting.RESTART_PAUSE", Backoff(50, 50))
    projection, elsewhere = run.load("stops"), run.load("goes_on")

    async def play():
        async with projection.running(shop.config, restart=True) as running:

            async def health(condition):
                return condition(running.health) and running.health

            failing = await soon(lambda: health(lambda h: h.restarts >= 1), "a restart", 90)
            assert (failing.state, failing.ready) == ("restarting", False)
            assert failing.error.code == "projection-handler"
            await elsewhere.wait_for("anna", 2, timeout=30)
            with pytest.raises(TimeoutError):
                await elsewhere.wait_for("anna", 3, timeout=0.2)
            run.bad.write_text("")
            await elsewhere.wait_for("bert", 2, timeout=90)
            assert len(model.applied()) == 6
            await soon(lambda: health(lambda h: h.ready), "it is ready", 90)
        assert running.health.state == "stopped"

    asyncio.run(play())


def test_projections_share_a_store(shop, model):
    store = SqlStore(model.url)
    live = Projection("live", ["orders"], model.apply, store)
    other = Projection("other", ["orders"], lambda *_: None, store)
    shop.publish(numbers("anna", 1, 1))

    async def play():
        async with live.running(shop.config):
            async with other.running(shop.config) as running:
                await running.until_caught_up()
            await asyncio.to_thread(shop.publish, numbers("anna", 2, 2))
            await live.wait_for("anna", 2, timeout=60)

    asyncio.run(play())
    assert model.applied() == numbers("anna", 1, 2)


def test_a_backlog_does_not_starve_another_partition(kafka, app, tmp_path, model):
    shop = Shop(kafka.bootstrap_servers, app, tmp_path, partitions=2)
    names = (f"e{number}" for number in itertools.count())
    first, second = (next(n for n in names if partition_of(n.encode(), 2) == p) for p in (0, 1))
    shop.publish([*numbers(first, 1, 300), *numbers(second, 1, 300)])
    catch_up(model.projection(batch_max_records=10), shop.config)
    runs = [len(list(run)) for _, run in itertools.groupby(one.entity for one in model.applied())]
    assert sum(runs) == 600
    assert len(runs) > 10


@pytest.mark.parametrize("error", [BusyError, UnavailableError])
def test_at_the_start_a_busy_database_is_awaited_without_a_limit(shop, monkeypatch, error):
    class Store(MemoryStore):
        failures = 2

        async def open(self):
            self.failures -= 1
            if self.failures >= 0:
                raise error("not now")

    def apply(event, tx):
        tx[event.sequence_nr] = True

    shop.publish(numbers("anna", 1, 1))
    catch_up(Projection("patient", ["orders"], apply, store := Store(), attempts=1), shop.config)
    assert store.rows == {1: True}
    monkeypatch.setattr("bridge.projections.worker.loop._START_LIMIT_S", 0)
    with nullcontext() if error is BusyError else pytest.raises(UnavailableError):
        catch_up(Projection("later", ["orders"], apply, Store()), shop.config)
