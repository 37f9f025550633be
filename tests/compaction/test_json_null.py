"""A payload that is JSON's null deletes its key, and every command knows that."""

from uuid import UUID

import pytest
from sqlalchemy import JSON, column, table

from bridge.writer import Event, append
from tests.compaction.cleaner import COMPACTED
from tests.compaction.states import States
from tests.integration.cleaning import clean_up, table_of
from tests.ops.projection.site import Site
from tests.ops.shop import Shop
from tests.services.mysql import READABLE_LOG

_TRIGGER = {"ordering": "auto", "install": "outbox"}
_COLUMNS = map(column, ("id", "aggregatetype", "aggregateid", "type"))
_OUTBOX = table("outbox", *_COLUMNS, column("payload", JSON))


@pytest.fixture(params=["postgresql", "mariadb"])
def any_states(request, tmp_path, kafka, app):
    if request.param == "postgresql":
        url = request.getfixturevalue("database_url")
    else:
        url = request.getfixturevalue("mysql_database")("mariadb", **READABLE_LOG)
    return States(tmp_path, url, kafka.bootstrap_servers, app)


def _delete(states, key):
    """Insert `None` into a JSON column, as an application with SQLAlchemy does."""
    values = {"aggregatetype": "order", "aggregateid": key, "type": "Deleted", "payload": None}
    with states.engine.begin() as connection:
        connection.execute(_OUTBOX.insert().inline(), {"id": _new_id(states), **values})
    assert states.sql("SELECT 1 FROM outbox WHERE payload IS NULL") == []


def _new_id(states):
    return UUID(states.new_id()) if states.is_postgres else states.new_id()


def _slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.mark.parametrize(
    ("any_states", "journal"),
    [
        ("postgresql", {}),
        _slow("postgresql", _TRIGGER),
        _slow("mariadb", {}),
        _slow("mariadb", _TRIGGER),
    ],
    indirect=["any_states"],
    ids=["postgresql-log", "postgresql-trigger", "mariadb-log", "mariadb-trigger"],
)
def test_the_key_is_deleted_and_no_repair_brings_it_back(any_states, journal):
    states = any_states
    states.start(timed=True, rising=True, **journal)
    states.change(ada=[1], bob=[1])
    _delete(states, "ada")
    states.drain()
    assert states.records()[-1].value is None
    assert states.projected() == {"bob": 1}
    assert states.verified() == {"compared": 3}
    assert states.reanchor() == []
    states.compact()
    assert states.verified() == {"superseded": 2, "compared": 1}
    assert states.reanchor() == []


@pytest.mark.parametrize("journal", [{}, _slow(_TRIGGER)], ids=["log", "trigger"])
def test_the_clean_up_takes_only_null_for_a_tombstone(any_states, journal):
    states = any_states
    states.start(delete_after_ms=0, **journal)
    _delete(states, "json-null")
    states.change(sql_null=[None], small=[1], large=["x" * 10_000], quoted=[1])
    states.sql("""UPDATE outbox SET payload = '"null"' WHERE aggregateid = 'quoted'""")
    with table_of(states) as outbox:
        found = [row.persistence_id for row in outbox.old_rows(10) if row.has_null_payload]
    assert sorted(found) == ["json-null", "sql_null"]


@pytest.mark.slow
def test_its_row_goes_only_with_the_older_rows(any_states):
    states = any_states

    def rows_after_clean_up():
        clean_up(states, lambda: (states.change(last=[1]), states.drain()))
        return len(states.sql("SELECT 1 FROM outbox WHERE aggregateid = 'gone'"))

    states.start()
    states.change(gone=[1])
    states.drain()
    states.start(delete_after_ms=0)
    _delete(states, "gone")
    assert rows_after_clean_up() == 2
    states.compact()
    assert states.reanchor("--if-unknown", "skip") == []
    assert rows_after_clean_up() == 0


@pytest.mark.parametrize(("compacted", "payload"), [("*.red", b""), ("*.blue", b"null")])
def test_the_writers_tombstone_reaches_a_projection_and_its_rebuild(
    tmp_path, database_url, kafka, app, capsys, monkeypatch, compacted, payload
):
    shop = Shop(tmp_path, app, database_url, kafka.bootstrap_servers, capsys)
    shop.configure(topics=COMPACTED | {"compacted": [compacted], "all": f"{app}.all"})
    site = Site(shop, monkeypatch)
    site.run("init")
    named = Event(type="Named", payload={"name": "Ada"}, tags=["red"])
    deleted = Event.tombstone(type="Deleted", tags=["red"])
    with shop.connect() as connection:
        append(connection, "ada", [named, deleted], expected_sequence_nr=0)
    shop.relay()
    assert shop.differences() == {}

    def last_applied():
        site.catch_up()
        event = site.applied[-1]
        return event.type, event.deleted, event.payload, dict(event.metadata), event.replayed

    assert last_applied() == ("Deleted", True, payload, {}, False)
    site.rebuild()
    assert last_applied() == ("Deleted", True, payload, {}, True)
