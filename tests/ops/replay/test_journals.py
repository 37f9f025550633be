"""`bridge replay` on each kind of journal."""

import sqlite3
from contextlib import closing
from uuid import uuid4

import pytest

from bridge.admin.progress import no_progress
from bridge.ops.replay.command import Replay
from bridge.reconcile import whole_journal
from bridge.reconcile.selection import EventFilter
from bridge.writer import Event, append
from tests.integration.purging import purge_all
from tests.journals.cassandra.subject import BridgeSubject
from tests.journals.dynamodb.subject import SUBJECTS as DYNAMODB
from tests.journals.mongodb.subject import SUBJECTS as MONGODB
from tests.journals.mysql.subject import ACTOR_TS, BRIDGE, MysqlSubject
from tests.journals.s3.subject import S3Subject
from tests.ops.replay.replays import (
    assert_equals_originals,
    context_of,
    extend_config,
    records,
    replay,
)
from tests.projections.stores.databases import sync_engine

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1_800)]  # a server may have to be installed

_EVENTS = (
    "CREATE TABLE events (persistence_id text NOT NULL, sequence_nr bigint NOT NULL, "
    "payload text NOT NULL, tags text, timestamp bigint NOT NULL, "
    "PRIMARY KEY (persistence_id, sequence_nr))"
)
_EVENT = "INSERT INTO events VALUES ('{}', {}, '[]', 'a,b', 1700000000000)"
_OUTBOX = (
    "CREATE TABLE outbox (id varchar(36) PRIMARY KEY, aggregatetype varchar(99) NOT NULL, "
    "aggregateid varchar(99) NOT NULL, type varchar(99) NOT NULL, payload text, at timestamp)"
)
_PROMPT = {"eventual_consistency_delay_ms": 100, "sweep_percent": 100}


def _replays(shop, commit, **journal):
    """Replay one key and then the rest: events from before `init`, published and unpublished."""
    shop.configure(journal=journal)
    if has_table := "layout" in journal and journal["layout"] != "bridge":
        commit(("x", 1), ("y", 1))
    assert shop.bridge("init").code == 0
    if not has_table:
        commit(("x", 1), ("y", 1))
    commit(("x", 2), ("y", 2))
    shop.relay()
    assert replay(shop, "--key", "y", "--json").json["sent"] == 2
    commit(("x", 3))
    if not context_of(shop).journal.capabilities.has_commit_order:
        assert replay(shop, "--dry-run", "--json").json["selected"] == 4
        shop.relay()
    rest = replay(shop, "--json").json
    assert (rest["sent"], rest["already_sent"], rest["unavailable"]) == (3, 2, 0)
    shop.relay()
    assert_equals_originals(shop, "a", 5)


@pytest.mark.parametrize(
    "how", [{"install": "outbox"}, {"install": "columns"}, {"ordering": "wal"}], ids=str
)
def test_an_existing_table_in_postgresql(bare_shop, how):
    def commit(*events):
        bare_shop.execute(*(_EVENT.format(*event) for event in events))

    bare_shop.execute(_EVENTS)
    _replays(bare_shop, commit, layout="actor-ts", **how)


@pytest.mark.parametrize("scheme", ["postgresql", "generic+postgresql+psycopg"])
def test_ordering_gaps(bare_shop, scheme):
    url = bare_shop.url.replace("postgresql", scheme, 1)

    def commit(*events):
        with sync_engine(bare_shop.url).begin() as tx:
            for pid, number in events:
                event = Event(type="Placed", payload={}, tags=["a"])
                append(tx, pid, [event], expected_sequence_nr=number - 1)

    _replays(bare_shop, commit, url=url, ordering="gaps")


def test_sqlite(bare_shop, tmp_path):
    def commit(*events):
        conn.executescript(";".join(_EVENT.format(*event) for event in events))

    with closing(sqlite3.connect(tmp_path / "journal.db", isolation_level=None)) as conn:
        conn.execute(_EVENTS)
        _replays(bare_shop, commit, url=f"sqlite:///{tmp_path}/journal.db", layout="actor-ts")


@pytest.mark.parametrize("mysql_product", ["mariadb"])
@pytest.mark.parametrize(
    ("layout", "ordering"), [("bridge", "gaps"), ("actor-ts", "gaps"), ("actor-ts", "binlog")]
)
def test_mariadb(bare_shop, logged_url, layout, ordering):
    journal = MysqlSubject(logged_url, BRIDGE if layout == "bridge" else ACTOR_TS)
    _replays(bare_shop, journal.commit, url=logged_url, layout=layout, ordering=ordering)


def test_mongodb(bare_shop, mongodb, mongodb_url):
    _replays(bare_shop, MONGODB["bridge"](mongodb, mongodb_url).commit, url=mongodb_url)


def test_cassandra(bare_shop, cassandra, cassandra_url):
    journal = BridgeSubject(cassandra, cassandra_url)
    _replays(bare_shop, journal.commit, url=cassandra_url, watermark=_PROMPT)


def test_dynamodb(bare_shop, dynamodb):
    journal = DYNAMODB["bridge"](dynamodb)
    _replays(bare_shop, journal.commit, url=journal.url, watermark=_PROMPT)


def test_s3(bare_shop, object_storage):
    with closing(S3Subject(object_storage, installed=False)) as journal:
        _replays(bare_shop, journal.commit, url=journal.url, watermark=_PROMPT)


def _published_outbox(shop, url):
    """Publish six rows, and keep their copies. Return the journal without that setting."""
    journal = {"url": url, "layout": "debezium-outbox", "table": "outbox"}
    journal["columns"] = {"timestamp": "at", "timestamp_format": "time"}
    with sync_engine(url).begin() as tx:
        tx.exec_driver_sql(_OUTBOX)
    shop.configure(journal=journal | {"outbox_retention_ms": -1})
    extend_config(shop, records={"format": "debezium"})
    assert shop.bridge("init").code == 0
    with sync_engine(url).begin() as tx:
        for pid in "xyxyxy":
            values = f"'{uuid4()}', 'a', '{pid}', 'T', '[]', '2023-11-14 12:00:00'"
            tx.exec_driver_sql(f"INSERT INTO outbox VALUES ({values})")
    shop.relay()
    return journal


def test_an_outbox_table_in_postgresql_needs_no_copies(bare_shop, monkeypatch):
    shop, all_pages = bare_shop, whole_journal.all_pages
    extend_config(shop, journals={"orders": _published_outbox(shop, shop.url)})

    def purging(*arguments):
        for page in all_pages(*arguments):
            purge_all(shop.config)  # the backfill has skipped the rows for their copies
            yield page

    monkeypatch.setattr(whole_journal, "all_pages", purging)
    Replay(context_of(shop), f"{shop.app}-during", EventFilter()).run(no_progress)
    replay(shop, to="-after")
    for suffix in ("-during", "-after"):
        assert_equals_originals(shop, "a", 6, suffix)


@pytest.mark.parametrize("mysql_product", ["mariadb"])
def test_an_outbox_table_in_mariadb_needs_no_copies(bare_shop, logged_url):
    shop, journal = bare_shop, _published_outbox(bare_shop, logged_url)
    replay(shop)
    assert_equals_originals(shop, "a", 6)
    extend_config(shop, journals={"orders": journal})
    purge_all(shop.config)
    with sync_engine(logged_url).begin() as tx:
        assert (
            tx.exec_driver_sql("SELECT count(*) FROM bridge_outbox WHERE ordering > 0").scalar() < 6
        )
    replay(shop, to="-after")
    assert_equals_originals(shop, "a", 6, "-after")


def test_a_tombstone_of_a_compacted_topic_stays_one_in_any_target(bare_shop):
    shop = bare_shop
    shop.execute(_EVENTS.replace("payload text NOT NULL", "payload text"))
    shop.configure(journal={"layout": "actor-ts"}, topics={"compacted": [f"{shop.app}.*"]})
    assert shop.bridge("init").code == 0
    shop.execute(_EVENT.format("x", 1), _EVENT.format("y", 1).replace("'[]'", "NULL"))
    shop.relay()
    replay(shop)
    assert_equals_originals(shop, "a", 2)
    assert [record[2] for record in records(shop)] == [b"[]", None]
