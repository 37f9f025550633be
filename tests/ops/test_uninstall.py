"""`bridge uninstall` keeps the only copy of an unpublished event, and says what it removed."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.journals.dumps import schema_dump
from tests.ops.shop import Shop
from tests.projections.stores.databases import run_sql, url_of
from tests.services import KafkaBroker

pytestmark = pytest.mark.servers

_EVENTS = (
    "CREATE TABLE events (persistence_id varchar(255), sequence_nr bigint, payload text,"
    " tags text, timestamp bigint, PRIMARY KEY (persistence_id, sequence_nr))"
)


def _installed(shop: Shop, **journal: object) -> str:
    """Install, and return the schema from before."""
    run_sql(shop.url, _EVENTS)
    before = schema_dump(shop.url)
    shop.configure({"layout": "actor-ts", **journal})
    assert shop.bridge("init").code == 0
    return before


def _write_and_delete(shop: Shop, nr: int, payload: str = "'{}'") -> None:
    run_sql(shop.url, f"INSERT INTO events VALUES ('a', {nr}, {payload}, 'red', 1700000000000)")
    run_sql(shop.url, "DELETE FROM events")


def _refusal(shop: Shop) -> str:
    before, refused = schema_dump(shop.url), shop.bridge("uninstall")
    assert refused.code != 0
    assert "--drop-events" in refused.err
    assert schema_dump(shop.url) == before
    return refused.err


@pytest.mark.parametrize(
    ("server", "journal", "removed"),
    [
        ("psycopg", {"outbox_retention_ms": -1}, "table bridge_public_events.bridge_outbox"),
        ("psycopg", {"ordering": "wal", "install": "none"}, "replication slot bridge_"),
        ("mariadb", {}, "table bridge_outbox"),
        ("sqlite", {}, "trigger bridge_outbox_copy"),
    ],
)
def test_it_waits_until_the_only_copies_are_published(
    request: pytest.FixtureRequest,
    tmp_path: Path,
    app: str,
    kafka: KafkaBroker,
    capsys: pytest.CaptureFixture[str],
    server: str,
    journal: dict[str, object],
    removed: str,
) -> None:
    url = url_of(request, server).replace("+psycopg", "").replace("+pymysql", "")
    shop = Shop(tmp_path, app, url, kafka.bootstrap_servers, capsys)
    before = _installed(shop, **journal)
    for nr in (1, 2):
        _write_and_delete(shop, nr)
    assert "the only copy of 2 events" in _refusal(shop)
    shop.relay()
    done = shop.bridge("uninstall")
    assert (done.code, f"removed {removed}" in done.out, "dropped" in done.out) == (0, True, False)
    assert schema_dump(shop.url) == before


def test_a_parked_event_goes_only_with_the_flag(bare_shop: Shop) -> None:
    _installed(bare_shop)
    _write_and_delete(bare_shop, 1)
    _write_and_delete(bare_shop, 2, "NULL")
    bare_shop.relay()
    assert "the only copy of 1 event " in _refusal(bare_shop)
    said = bare_shop.bridge("uninstall", "--drop-events").out
    assert "dropped the only copy of 1 event " in said
    assert "1 event parked and not published" in said


def test_events_that_another_app_has_not_published_stay(bare_shop: Shop) -> None:
    _installed(bare_shop)
    (folder := bare_shop.folder / "other").mkdir()
    other = replace(bare_shop, app=f"{bare_shop.app}-b", folder=folder)
    other.configure({"layout": "actor-ts"})
    other.relay()
    _write_and_delete(bare_shop, 1)
    bare_shop.relay()
    assert "the only copy of 1 event " in _refusal(bare_shop)


def test_an_outbox_that_outlived_its_table_stays(bare_shop: Shop) -> None:
    _installed(bare_shop)
    _write_and_delete(bare_shop, 1)
    bare_shop.execute("DROP TABLE events")
    assert "cannot be counted" in _refusal(bare_shop)


def test_events_that_the_table_holds_need_no_brokers(bare_shop: Shop) -> None:
    shop = replace(bare_shop, bootstrap_servers="unused.invalid:9092")
    before = _installed(shop)
    shop.execute("INSERT INTO events VALUES ('a', 1, '{}', 'red', 1)")
    done = shop.bridge("uninstall")
    assert (done.code, "removed schema bridge_public_events" in done.out) == (0, True)
    assert "cannot know whether events are parked" in done.out
    assert schema_dump(shop.url) == before
    assert shop.bridge("uninstall").out == "journal orders: uninstalled\n"


def test_a_refusal_keeps_the_slot(bare_shop: Shop) -> None:
    bare_shop.configure({"ordering": "wal"})
    assert bare_shop.bridge("init").code == 0
    with bare_shop.connect() as conn:
        bare_shop.append(conn, "p", 1)
    assert "holds events" in _refusal(bare_shop)
    slots = "SELECT 1 FROM pg_replication_slots WHERE database = current_database()"
    assert len(run_sql(bare_shop.url, slots)) == 1
