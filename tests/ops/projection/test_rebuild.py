"""`bridge projection reset --from-journal`, and `--wait`."""

import asyncio
import sqlite3
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from ruamel.yaml import YAML

from bridge import writer
from bridge.admin.context import JournalContext
from bridge.core.model.positions import WalPosition
from bridge.errors import OperatorError
from bridge.ops.projection import journal_cut
from bridge.ops.projection.catch_up import CatchUp
from bridge.projections import Event, OutageError, SqlStore
from bridge.reconcile import sources, whole_journal
from tests.hostile.relays import Bridge, Relay
from tests.integration.purging import purge_all
from tests.journals.mysql.subject import ACTOR_TS, BRIDGE, MysqlSubject
from tests.ops.projection.site import TARGET, Site, keys
from tests.ops.verify.test_wal import ADVANCE
from tests.projections.shop import ReadModel, soon
from tests.projections.stores.databases import sync_engine
from tests.services.registry_mock import MockRegistry, mock_registry
from tests.waiting import wait_until

_EVENTS = (
    "CREATE TABLE events (persistence_id text NOT NULL, sequence_nr bigint NOT NULL, "
    "payload text NOT NULL, tags text, timestamp bigint NOT NULL, "
    "PRIMARY KEY (persistence_id, sequence_nr))"
)
_SIX = [(pid, number) for number in (1, 2) for pid in "abc"]


@pytest.fixture
def registry() -> Iterator[MockRegistry]:
    with mock_registry("confluent") as served:
        yield served


def _published(site: Site) -> None:
    site.run("init")
    site.write(*_SIX)
    site.shop.relay()


def _before(monkeypatch: pytest.MonkeyPatch, step: str, action: Callable[[], object]) -> None:
    """Do something once, before a step of reading the journal."""
    original, actions = getattr(journal_cut.JournalCut, step), [action]

    def preceded(*arguments: Any) -> Any:
        if actions:
            actions.pop()()
        return original(*arguments)

    monkeypatch.setattr(journal_cut.JournalCut, step, preceded)


def _without_offsets(events: list[Event]) -> list[Event]:
    return sorted((replace(one, offset=0) for one in events), key=lambda one: keys([one]))


def _assert_replays(rebuilt: list[Event], from_topics: list[Event]) -> None:
    assert not any(one.replayed for one in from_topics)
    marked = [replace(one, replayed=True) for one in from_topics]
    assert _without_offsets(rebuilt) == _without_offsets(marked)


def test_each_event_is_applied_once_wherever_it_is_at_the_cut(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    shop = site.shop
    shop.configure(relay={"shards": 2}, topics={"config": {"max.message.bytes": 2_000}})
    site.run("init")
    with shop.connect() as slow:
        shop.append(slow, "slow", 1)
        site.write(*_SIX)
        site.write(("both", 1), tags=("green", "blue", "red"))
        site.write(("other", 1), tags=("green",))
        site.write(("parked", 1), ("parked", 2), payload=bytes(3_000))
        shop.relay()
        site.delete_records("red", "blue")
        assert "--from-journal" in site.run("projection", "reset", TARGET, "--yes", code=6).err

        def publish_more() -> None:
            site.write(("a", 3), ("new", 1))
            shop.relay()
            site.write(("a", 4))
            slow.commit()

        _before(monkeypatch, "read_into", publish_more)
        assert "7 events are applied" in site.rebuild().out
    assert keys(site.applied) == [*_SIX, ("both", 1)]
    assert site.applied[-1].topic == f"{shop.app}.blue"
    assert (site.is_applied("a", 2, tags=["red"]), site.is_applied("a", 3)) == (True, False)
    shop.execute("UPDATE bridge_events SET payload = '{}' WHERE persistence_id = 'parked'")
    with Relay(Bridge(shop.config, shop.folder / "running.log")) as relay:
        site.run("dlq", "replay", "parked")
        wait_until(lambda: shop.status()["lag"]["rows"] == 0, 60, "everything is published")
        relay.terminate()
    site.catch_up()
    later = [("a", 3), ("a", 4), ("new", 1), ("parked", 1), ("parked", 2), ("slow", 1)]
    assert sorted(keys(site.applied)[7:]) == later


def test_a_failed_rebuild_holds_the_workers_until_it_is_repeated(site: Site) -> None:
    _published(site)
    site.fails.add(("b", 2))
    failed = site.rebuild(code=6).err
    assert "event 'b'/2" in failed
    assert "incomplete" in failed
    assert "--from-journal" in site.run("projection", "skip", TARGET, "--yes", code=6).err
    status = site.run("projection", "status", TARGET, "--json").json
    assert (status["lag"], status["rebuild"]["events_left"]) == (2, 2)
    assert "(event 'b'/2)" in site.run("projection", "status", TARGET).out
    site.write(("a", 3))
    site.shop.relay()

    async def wait_and_go_on() -> None:
        async with site.projection.running(site.config) as running:

            async def error() -> object:
                return running.health.error

            assert (await soon(error, "the worker waits")).code == "projection-rebuilding"
            assert keys(site.applied) == _SIX[:4]
            site.fails.clear()
            site.write(("a", 4))
            await asyncio.to_thread(site.rebuild)
            await asyncio.to_thread(site.shop.relay)
            await running.until_caught_up()

    asyncio.run(wait_and_go_on())
    assert keys(site.applied) == [*_SIX, ("a", 3), ("a", 4)]
    assert site.run("projection", "status", TARGET, "--json").json["rebuild"] is None


@pytest.mark.parametrize(
    "delivery", ["at_least_once", pytest.param("exactly_once", marks=pytest.mark.slow)]
)
def test_failed_events_become_dead_letters(site: Site, delivery: str) -> None:
    _published(site)
    site.change(on_error="dead_letter")
    outside: dict[str, list[Event]] = {}
    if delivery == "at_least_once":
        site.change(delivery=delivery, handler=lambda event: site.apply(event, outside))
    site.fails.add(("b", 1))
    assert "with 2 dead letters" in site.rebuild().out
    site.fails.clear()
    site.run("projection", "dlq", "retry", TARGET, "--all")
    applied = outside.get("events") or site.applied
    assert keys(applied) == [("a", 1), ("c", 1), ("a", 2), ("c", 2), ("b", 1), ("b", 2)]


@pytest.mark.slow
def test_a_second_rebuild_stops_the_first(site: Site) -> None:
    _published(site)
    pending = [site.rebuild]

    async def apply(event: Event, tx: Any) -> None:
        if event.sequence_nr == 2 and pending:
            assert "rebuilt" in (await asyncio.to_thread(pending.pop())).out
        site.apply(event, tx)

    site.change(handler=apply)
    assert "was reset again" in site.rebuild(code=6).err
    site.catch_up()
    assert keys(site.applied) == _SIX


def test_a_journal_that_lacks_events_is_refused_before_anything_is_emptied(site: Site) -> None:
    _published(site)
    site.rebuild()
    site.shop.execute("DELETE FROM bridge_events WHERE persistence_id = 'c'")
    assert "lacks event 'c'/1" in site.rebuild(code=6).err
    site.shop.execute("DELETE FROM bridge_events WHERE persistence_id = 'b' AND sequence_nr = 1")
    assert "'b'/2" in site.rebuild(code=6).err
    site.change(start="now")
    assert "start='now'" in site.rebuild(code=2).err
    assert keys(site.applied) == _SIX
    site.change(start="earliest-available")
    site.rebuild()
    assert keys(site.applied) == [("a", 1), ("a", 2), ("b", 2)]


@pytest.mark.slow
def test_several_journals_and_a_store_in_sql(site: Site, tmp_path: Path) -> None:
    other, yaml = tmp_path / "other.db", YAML(typ="safe")
    sqlite3.connect(other).close()
    config = yaml.load(site.shop.config)
    config["journals"]["bills"] = {"url": f"sqlite:///{other}", "layout": "bridge"}
    config["topics"]["name"] = "{app}.{journal}.{tag}"
    yaml.dump(config, site.shop.config)
    for journal in config["journals"]:
        site.run("init", "--journal", journal)
    site.write(("a", 1), ("a", 2))
    with sync_engine(f"sqlite:///{other}").begin() as tx:
        bill = writer.Event(type="Billed", payload={}, tags=["red"])
        writer.append(tx, "a", [bill], expected_sequence_nr=0)
    for journal in config["journals"]:
        bridge = Bridge(site.shop.config, tmp_path / "relay.log")
        bridge.run("relay", "--journal", journal, "--until-caught-up")
    model = ReadModel(site.shop.url)
    site.change(handler=model.apply, store=SqlStore(model.url), on_reset=None)
    site.rebuild()
    site.catch_up()
    assert sorted(model.applied()) == [("a", 1), ("a", 1), ("a", 2)]
    assert model.offsets("journal:orders") == model.offsets("journal:bills") == {}


@pytest.mark.slow
def test_outages_use_no_attempts(site: Site) -> None:
    _published(site)
    model, outages = ReadModel(site.shop.url), ["service", "connection"]

    async def apply(event: Event, tx: Any) -> None:
        await model.apply(event, tx)
        if keys([event]) == [("b", 2)] and outages:
            if outages.pop() == "service":
                raise OutageError
            await tx.exec_driver_sql("SELECT pg_terminate_backend(pg_backend_pid())")

    site.change(handler=apply, store=SqlStore(model.url), on_reset=None)
    site.rebuild()
    assert (model.applied(), outages) == (_SIX, [])


@pytest.mark.slow
def test_lost_cursors_are_refused(site: Site, kafka: Any) -> None:
    _published(site)
    kafka.delete_topics(f"{site.shop.app}--orders--cursors")
    assert "has no cursor" in site.rebuild(code=6).err


@pytest.mark.slow
@pytest.mark.parametrize("record_format", ["raw", "json", "avro"])
def test_handlers_get_the_same_events_as_from_the_topics(
    site: Site, record_format: str, registry: MockRegistry
) -> None:
    yaml = YAML(typ="safe")
    config = yaml.load(site.shop.config) | {"records": {"format": record_format}}
    if record_format == "avro":
        config["schema_registry"] = {"url": registry.url}
    yaml.dump(config, site.shop.config)
    site.run("init")
    site.write(("a", 1), ("ü", 1), tags=("green", "blue", "red"), payload=b'{"n": 1.50}')
    site.write(("a", 2), payload=b"\xff\x00", at_ms=-5)
    site.shop.execute("""UPDATE bridge_events SET metadata = '{"traceparent": "t"}'""")
    site.shop.relay()
    site.catch_up()
    from_topics = site.applied
    site.rebuild()
    assert [event.offset for event in site.applied] == [-3, -2, -1]
    _assert_replays(site.applied, from_topics)
    assert from_topics[0].metadata == {"traceparent": "t"}


def _rebuilds(site: Site, commit: Callable[..., object], **journal: Any) -> None:
    """Rebuild with events from before `init`, published ones and unpublished ones."""
    site.shop.configure(journal=journal)
    has_table = journal["layout"] != "bridge"
    if not has_table:
        site.run("init")
    commit(("a", 1), ("b", 1))
    if has_table:
        site.run("init")
    commit(("a", 2), ("c", 1))
    site.shop.relay()
    site.catch_up()
    from_topics = site.applied
    assert len(from_topics) == 4
    commit(("a", 3))
    site.delete_records(*site.projection.tags)
    site.rebuild()
    _assert_replays(site.applied, from_topics)
    site.shop.relay()
    site.catch_up()
    assert [number for pid, number in keys(site.applied) if pid == "a"] == [1, 2, 3]
    assert len(site.applied) == 5
    assert keys([one for one in site.applied if not one.replayed]) == [("a", 3)]


def _insert(pid: str, number: int) -> str:
    return f"INSERT INTO events VALUES ('{pid}', {number}, '{{}}', 'red,blue', 1700000000000)"


@pytest.mark.slow
@pytest.mark.parametrize(
    "how", [{"install": "outbox"}, {"install": "columns"}, {"ordering": "wal"}], ids=str
)
def test_an_existing_table_in_postgresql(site: Site, how: dict[str, str]) -> None:
    site.shop.execute(_EVENTS)
    _rebuilds(
        site,
        lambda *some: site.shop.execute(*(_insert(*e) for e in some)),
        layout="actor-ts",
        **how,
    )


@pytest.mark.slow
@pytest.mark.parametrize("ordering", ["gaps", "wal"])
def test_other_orderings_in_postgresql(site: Site, ordering: str) -> None:
    _rebuilds(site, site.write, layout="bridge", ordering=ordering)


def test_a_rebuild_goes_on_if_the_slot_passes_its_cursor(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.shop.configure(journal={"layout": "bridge", "ordering": "wal"})
    _published(site)
    original, more = sources.open_source, [("a", 3)]

    def overtaken(context: JournalContext, *arguments: Any, **options: Any) -> Any:
        if more:
            site.write(more.pop())
            site.shop.relay()
            [found] = context.cursors()
            assert isinstance(found.cursor.position, WalPosition)
            site.shop.execute(ADVANCE.format(found.cursor.position.lsn))
        return original(context, *arguments, **options)

    monkeypatch.setattr(sources, "open_source", overtaken)
    site.rebuild()
    assert sorted(keys(site.applied)) == sorted(_SIX)
    site.catch_up()
    assert keys(site.applied)[6:] == [("a", 3)]


@pytest.mark.slow
def test_outbox_rows_that_are_purged_during_the_read(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    site.shop.execute(_EVENTS)
    site.shop.configure(journal={"layout": "actor-ts", "outbox_retention_ms": -1})
    site.run("init")
    site.shop.execute(*(_insert(*event) for event in _SIX))
    site.shop.relay()
    site.shop.configure(journal={"layout": "actor-ts"})
    all_pages = whole_journal.all_pages

    def purging(*arguments: Any) -> Any:
        for page in all_pages(*arguments):
            assert not page.rows  # the backfill has skipped them for their copies, now gone
            purge_all(site.shop.config)
            yield page

    monkeypatch.setattr(whole_journal, "all_pages", purging)
    site.rebuild()
    assert sorted(keys(site.applied)) == sorted(_SIX)


@pytest.mark.slow
def test_sqlite(site: Site, tmp_path: Path) -> None:
    conn = sqlite3.connect(tmp_path / "journal.db", isolation_level=None)
    conn.execute(_EVENTS)
    url = f"sqlite:///{tmp_path / 'journal.db'}"
    _rebuilds(
        site, lambda *some: [conn.execute(_insert(*e)) for e in some], url=url, layout="actor-ts"
    )
    conn.close()


@pytest.mark.slow
@pytest.mark.parametrize("mysql_product", ["mariadb"])
@pytest.mark.parametrize(
    ("layout", "ordering"), [("bridge", "gaps"), ("actor-ts", "gaps"), ("actor-ts", "binlog")]
)
def test_mariadb(site: Site, logged_url: str, layout: str, ordering: str) -> None:
    journal = MysqlSubject(logged_url, BRIDGE if layout == "bridge" else ACTOR_TS)
    site.change(tags=["a"])
    _rebuilds(site, journal.commit, url=logged_url, layout=layout, ordering=ordering)


@pytest.mark.slow
@pytest.mark.timeout(1_800)  # the server may have to be installed first
def test_a_store_without_a_commit_order(site: Site, mongodb: Any, mongodb_url: str) -> None:
    from tests.journals.mongodb.subject import SUBJECTS  # noqa: PLC0415 - needs its driver

    site.change(tags=["a"])
    _rebuilds(
        site, SUBJECTS["bridge"](mongodb, mongodb_url).commit, url=mongodb_url, layout="bridge"
    )


@pytest.mark.parametrize(
    ("on_error", "why"),
    [("stop", "(event 'b'/2), and has no worker"), ("retry", "it keeps failing (event 'b'/2)")],
)
def test_waiting_ends_at_an_event_that_has_used_up_its_attempts(
    site: Site, monkeypatch: pytest.MonkeyPatch, on_error: str, why: str
) -> None:
    site.change(on_error=on_error)
    _published(site)
    site.fails.add(("b", 2))
    lag = CatchUp.lag

    async def after_the_worker_has_failed(self: CatchUp) -> int:
        with pytest.raises(OperatorError):
            await asyncio.to_thread(site.catch_up)
        monkeypatch.setattr(CatchUp, "lag", lag)
        return await lag(self)

    monkeypatch.setattr(CatchUp, "lag", after_the_worker_has_failed)
    monkeypatch.setattr("bridge.ops.projection.catch_up._ABANDONED_CHECKS", 2)
    said = site.run("projection", "reset", TARGET, "--yes", "--wait", code=6).err
    named, error = (line for line in said.splitlines() if "is blocked by offset" in line)
    assert "ValueError" in named
    assert why in error
