"""`bridge init` replaces the statement trigger of 1.1.0, and recovers its missed rows."""

import pytest

from tests.contracts.journal_subject import Reading
from tests.hostile.relays import Bridge, write_config
from tests.journals.outbox_trigger import assert_outdated
from tests.journals.postgres.application import EVENTS, payloads
from tests.upgrade.releases import extract, run_released


@pytest.fixture
def shop(application, tmp_path):
    app = application(EVENTS, "actor-ts", "outbox")
    bridge = Bridge(tmp_path / "bridge.yaml", tmp_path / "relay.log")
    journal = {"url": app.url, "layout": "actor-ts", "trigger": "statement"}
    write_config(
        bridge.config,
        app="shop",
        bootstrap_servers="unused.invalid:9092",
        journal=journal,
        partitions=1,
    )
    extract("1.1.0", tmp_path)
    run_released(tmp_path, bridge, "init")
    app.run("INSERT INTO events VALUES ('a', 1, '1', 't', 1)")
    assert_outdated(app)
    return app


def test_a_row_that_it_could_not_read_is_copied_again(shop):
    shop.run("ALTER TABLE events RENAME payload TO body")
    shop.run("INSERT INTO events VALUES ('a', 2, '2', 't', 2)")
    shop.configure(payload="body")
    shop.init()
    shop.run("INSERT INTO events VALUES ('a', 3, '3', 't', 3)")
    assert payloads(Reading(shop).poll()) == ["1", "2", "3"]


def test_rows_inserted_through_a_parent_need_a_reanchor(shop):
    shop.run("CREATE TABLE parent (LIKE events) PARTITION BY LIST (tags)")
    shop.run("ALTER TABLE parent ATTACH PARTITION events DEFAULT")
    shop.run("INSERT INTO parent VALUES ('a', 2, '2', 't', 2, 2)")
    shop.init()
    assert shop.run("SELECT count(*) FROM bridge_state WHERE key = 'reanchor'") == [(1,)]
    assert sorted(payloads(Reading(shop).poll())) == ["1", "2"], "as a re-anchor reads them"
