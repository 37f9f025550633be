"""A successor takes over a projection's side effects, and commands end a stop as its hint says."""

import asyncio
import sys
from types import ModuleType

import pytest
from sqlalchemy import text

from bridge.errors import OperatorError
from bridge.projections import MemoryStore, Projection, SqlStore
from tests.ops.shop import Shop as CommandShop
from tests.projections.shop import Shop, catch_up, numbers, soon
from tests.projections.stores.databases import run_sql


class Site:
    """Projections that send a mail for each event that is no replay, and count all events."""

    def __init__(self, shop, commands, url, module):
        self.shop, self.url, self.mails = shop, url, []
        self._commands, self._module = commands, module

    def define(self, name, table=None, store=None, **options):
        table = table or name
        run_sql(self.url, f"CREATE TABLE IF NOT EXISTS {table} (n integer)")

        def apply(event, tx):
            if not event.replayed:
                self.mails.append((name, event.sequence_nr))
            if store is None:
                tx.execute(text(f"INSERT INTO {table} VALUES (1)"))

        projection = Projection(name, ["orders"], apply, store or SqlStore(self.url), **options)
        setattr(self._module, name, projection)
        return projection

    def count(self, table):
        return run_sql(self.url, f"SELECT COUNT(*) FROM {table}")[0][0]

    def command(self, line, code=0):
        ended = self._commands.bridge("projection", *line.split(), "--yes")
        assert ended.code == code, ended
        return ended.err


@pytest.fixture
def site(kafka, app, tmp_path, capsys, monkeypatch):
    monkeypatch.setitem(sys.modules, "model", ModuleType("model"))
    monkeypatch.setattr(sys, "path", list(sys.path))
    url, servers = f"sqlite:///{tmp_path}/model.db", kafka.bootstrap_servers
    commands = CommandShop(tmp_path, app, f"sqlite:///{tmp_path}/journal.db", servers, capsys)
    commands.configure({"layout": "bridge"})
    return Site(Shop(servers, app, tmp_path), commands, url, sys.modules["model"])


def test_each_mail_goes_out_once_until_the_predecessor_is_retired(site):
    shop, config = site.shop, site.shop.config
    old, new = site.define("old"), site.define("new", replaces="old")
    shop.publish(numbers("anna", 1, 3))
    with pytest.raises(OperatorError, match="replaces old, which has never run"):
        catch_up(new, config)
    catch_up(old, config)
    assert "let new catch up" in site.command("retire model:new old", code=6)
    shop.publish(numbers("anna", 4, 5))
    catch_up(new, config)

    async def side_by_side():
        async with old.running(config) as first:
            await first.until_caught_up()
            async with new.running(config):
                for number in range(6, 10):
                    await asyncio.to_thread(shop.publish, numbers("anna", number, number))
                await soon(lambda: asyncio.to_thread(lambda: site.count("new") == 9), "caught up")

    asyncio.run(side_by_side())
    senders = ["old"] * 3 + ["new"] * 2 + ["old"] * 4
    assert site.mails == list(zip(senders, range(1, 10), strict=True))

    catch_up(new, config)
    site.command("retire model:new old")
    for table in ("offsets", "heads", "tables"):
        assert run_sql(site.url, f"SELECT DISTINCT projection FROM bridge_projection_{table}") == [
            ("new",)
        ]
    with pytest.raises(OperatorError, match="it is retired"):
        catch_up(old, config)
    shop.publish(numbers("anna", 10, 10))
    catch_up(new, config)
    assert site.mails[9:] == [("new", 10)]


def test_a_dead_letter_of_the_predecessor_is_no_replay(site):
    store = MemoryStore()

    def fails_at_2(event, _tx):
        assert event.sequence_nr != 2

    site.shop.publish(numbers("anna", 1, 3))
    old = Projection("old", ["orders"], fails_at_2, store, attempts=1, on_error="dead_letter")
    catch_up(old, site.shop.config)
    catch_up(site.define("new", store=store, replaces="old"), site.shop.config)
    assert site.mails == [("new", 2), ("new", 3)]


def test_the_consumer_group_reveals_dropped_offsets_and_the_hints_work(site):
    def clear(tx):
        tx.execute(text("DELETE FROM shared"))

    config, totals = site.shop.config, site.define("totals", "shared")
    site.shop.publish(numbers("anna", 1, 3))
    catch_up(totals, config)
    assert "add --keep-rows" in site.command("reset model:totals", code=6)
    for (table,) in run_sql(site.url, "SELECT name FROM sqlite_master WHERE type = 'table'"):
        if table.startswith("bridge_projection_"):
            run_sql(site.url, f"DROP TABLE {table}")
    assert "not known to be empty" in site.command("reset model:totals", code=6)
    with pytest.raises(OperatorError, match="its offsets are gone"):
        catch_up(totals, config)
    site.command("accept model:totals")

    both = [site.define(name, "shared", on_reset=clear) for name in ("totals", "second")]
    catch_up(both[1], config)
    refusal = site.command("reset model:totals", code=6)
    assert "with the MODULE:NAME of second too" in refusal
    assert "`bridge projection retire model:totals second`" in refusal
    site.command("reset model:totals model:second")
    for projection in both:
        catch_up(projection, config)
    assert site.count("shared") == 6
