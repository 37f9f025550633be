"""Any value that a column can hold is accepted by the INSERT, and then published or parked."""

import tracemalloc
import uuid
from collections.abc import Callable, Iterator
from random import Random

import psycopg
import pytest

from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX, EventLimits, stand_in_id
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import UnreadableRow
from bridge.errors import SetupError
from bridge.journals.postgres.polling.verify import PostgresSource
from tests.contracts.journal_subject import Reading, keys
from tests.journals.postgres.application import EVENTS, MakeApplication, payloads, problems
from tests.ops.verify.content_check import MAX_PAYLOAD, require_same_content
from tests.services import PostgresServer

WAYS = ("outbox", "columns", "gaps")
SMALL = PageLimits(max_rows=7, max_bytes=4_000, event=EventLimits(20_000, 10_000))

_NOISE = Random(0).randbytes(3_000).hex()
_DEEP = "[" * 1_200 + "]" * 1_200
_LONG = [f'{{"tags": "{_NOISE * 2}"}}', f'"{_NOISE * 4}"', _DEEP]
_JSON = [None, "null", "{}", "[]", "7", '"t"', '["t", 1]', '{"tags": ["t"], "n": 1e999}', *_LONG]
_TEXTS = [*_JSON, "", " ", "{", "raw:", "🙂\\'", '{"a": "\\u0000"}', '"\\ud800"', STAND_IN_PREFIX]
_TIMES = ["infinity", "-infinity", "4713-01-01 BC", "294276-12-31", "1969-12-31 23:59:59.9999"]
_FLOATS = ["NaN", "Infinity", "-Infinity", "1e30", "-0.0004", "1700000000.5", None]
_VALUES = {
    "text": _TEXTS,
    "json": [*_JSON, '{"a": "\\u0000"}'],
    "jsonb": _JSON,
    "text[]": ["{}", "{t}", "{t,NULL}", "{{a},{b}}", None],
    "timestamptz": [*_TIMES, None],
    "timestamp": [*_TIMES, None],
    "numeric": _FLOATS,
    "float8": _FLOATS,
    "real": _FLOATS,
}
_SCHEMAS = [
    ("text", "text", "timestamptz", {"tags_format": "json"}),
    ("json", "json", "numeric", {"tags_path": "$.tags", "timestamp_format": "s"}),
    ("jsonb", "jsonb", "float8", {"tags_path": "$.tags", "timestamp_format": "s"}),
    ("text", "text[]", "timestamp", {}),
    ("jsonb", "text", "real", {"tags_format": "category", "timestamp_format": "s"}),
]


@pytest.mark.parametrize("seed", range(len(_SCHEMAS)))
@pytest.mark.parametrize("how", WAYS)
@pytest.mark.sampled
def test_every_row_is_delivered_once(application: MakeApplication, how: str, seed: int) -> None:
    document, tags, time, columns = _SCHEMAS[seed]
    app = application(
        f"CREATE TABLE events (pid text, nr bigint, body {document}, meta {document},"
        f" labels {tags}, at {time}, kind text, id bigserial UNIQUE)",
        "custom",
        how,
        **{"persistence_id": "pid", "sequence_nr": "nr", "payload": "body", "metadata": "meta"},
        **{"tags_column": "labels", "timestamp": "at", "event_type": "kind", "id": "id"},
        headers=["id"],
        **columns,
    )
    random = Random(seed)
    for n in range(120):
        if n == 40:
            app.init()
        pid = random.choice([None, f"{_NOISE}{n}", f"{'é' * 1_100}{n}", *[f"p{n}"] * 5])
        nr = random.choice([None, -(2**63), 2**63 - 1, 0, 1, 1, 1, 1])
        rest = (random.choice(_VALUES[kind]) for kind in (document, document, tags, time, "text"))
        app.run("INSERT INTO events VALUES (%s, %s, %s, %s, %s, %s, %s)", pid, nr, *rest)

    reading, rows = Reading(app, SMALL), []
    for _ in range(6):
        rows += reading.page().rows
        assert app.health().lag(reading.cursor.position, 1_000).rows == 120 - len(rows)
        reading.restart()
    rows += reading.poll()
    assert len(set(keys(rows))) == len(rows) == 120
    assert 0 < len(problems(rows)) < 120
    assert all(len(str(part)) <= MAX_ID_BYTES for row in rows for part in row.place)
    for row in rows[::5]:
        [again], _ = reading.journal.read_entity(row[0], row[1], row[1])
        assert (type(again), again[:-1]) == (type(row), row[:-1])
    assert app.findings("error") == ""
    assert app.installer().bypassed(10) == 0
    app.health().tags(1_000, 100)
    source = app.close_later(PostgresSource(app.url, app.table, reading.cursor, MAX_PAYLOAD))
    require_same_content(source, rows)
    verified = source.entities()
    assert {pid.decode() for pid in verified} == {row.persistence_id for row in rows}
    if how == "outbox":
        app.purge(reading, rows[-3:])
        assert app.run("SELECT count(*) FROM bridge_outbox") == [(3,)]
        assert sorted(keys(app.new_reader().poll())) == sorted(keys(rows))


@pytest.mark.parametrize("how", WAYS)
def test_a_row_over_a_limit_is_not_fetched(application: MakeApplication, how: str) -> None:
    app = application(EVENTS, "actor-ts", how, id="id")
    app.init()
    app.run(
        "INSERT INTO events VALUES ('a', 1, repeat('x', 9000000), 't', 1),"
        " ('b', 1, '', repeat('t', 9000000), 1), ('c', 1, repeat('y', 15000), 't', 1)"
    )
    reading = Reading(app, SMALL)
    tracemalloc.start()
    rows = [*reading.poll(), *reading.journal.read_entity("a", 1, 1)[0]]
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert payloads(rows) == ["parked", "parked", "y" * 15_000, "parked"]
    assert "9000000 bytes exceeds relay.max_payload_bytes" in problems(rows)[0]
    assert "9000000 bytes exceed relay.max_metadata_bytes" in problems(rows)[1]
    assert peak < 2_000_000


@pytest.mark.parametrize("how", ["own", "gaps"])
def test_pages_of_our_own_table_count_every_column(application: MakeApplication, how: str) -> None:
    app = application("", "bridge", how)
    app.init()
    app.run(
        "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, metadata,"
        " timestamp_ms) SELECT repeat('p', n * 1000), 1, 'T', '',"
        " jsonb_build_object('m', repeat('x', 3000)), 1 FROM generate_series(1, 3) AS n"
    )
    reading = Reading(app, SMALL)
    assert [row.metadata for row in reading.page().rows] == [(("m", "x" * 3_000),)]
    assert keys(reading.poll()) == [("p" * 2_000, 1), (stand_in_id(b"p" * 3_000), 1)]


def test_a_corrected_copy_is_read_again(application: MakeApplication) -> None:
    ddl = f"{EVENTS}; ALTER TABLE events ADD meta text"
    app = application(ddl, "actor-ts", "outbox", metadata="meta")
    app.init()
    app.run("INSERT INTO events VALUES ('a', 1, '1', 't', 1, DEFAULT, '{oops')")
    reading = Reading(app)
    assert "its metadata '{oops' cannot be read" in problems(reading.poll())[0]
    app.run("""UPDATE bridge_outbox SET metadata = '{"user": "u"}'""")
    [row], _ = reading.journal.read_entity("a", 1, 1)
    assert (payloads([row]), row.metadata) == (["1"], (("user", "u"),))


def test_the_writers_settings_do_not_change_a_record(application: MakeApplication) -> None:
    app = application(
        "CREATE TABLE events (p text, n int, b text, at timestamp, due timestamptz, f float8,"
        ' "$bridge$" bytea)',
        "custom",
        "outbox",
        **{"persistence_id": "p", "sequence_nr": "n", "payload": "b", "timestamp": "at"},
        **{"headers": ["due", "f", "$bridge$"], "tags": ["$bridge$", "$bridge_$ \\ %s"]},
    )
    app.run(
        "SET TimeZone = 'Asia/Tokyo'; SET DateStyle = German; SET extra_float_digits = -10;"
        " SET bytea_output = escape; SET standard_conforming_strings = off"
    )
    insert = (
        "INSERT INTO events VALUES ('p', %s, '', '1969-12-31 23:59:59.9985',"
        " '2024-02-01 00:00Z', 0.123456789, 'a')"
    )
    app.run(insert, 1)
    app.init()
    app.run(insert, 2)
    headers = (("$bridge$", "\\x61"), ("due", "2024-02-01 00:00:00+00"), ("f", "0.123456789"))
    found = [(row.timestamp_ms, row.metadata, row.tags) for row in Reading(app).poll()]
    assert found == [(-2, headers, ("$bridge$", "$bridge_$ \\ %s"))] * 2


@pytest.mark.parametrize(
    ("kind", "value"),
    [("bigint", "-7"), ("uuid", str(uuid.UUID(int=255))), ("kind", "a"), ("citext", "Ab"),
     ("short", "ab")],
)  # fmt: skip
@pytest.mark.parametrize("how", ["outbox", "columns"])
def test_common_id_types(application: MakeApplication, kind: str, value: str, how: str) -> None:
    app = application(
        "CREATE EXTENSION citext; CREATE TYPE kind AS ENUM ('a');"
        " CREATE DOMAIN word AS varchar(2) NOT NULL; CREATE DOMAIN short AS word;"
        " CREATE DOMAIN body AS text CHECK (VALUE <> ''); CREATE DOMAIN version AS smallint;"
        f" CREATE TABLE events (persistence_id {kind}, sequence_nr version, payload body,"
        " tags kind, timestamp bigint)",
        "actor-ts",
        how,
    )
    app.run("INSERT INTO events VALUES (%s, 1, repeat('x', 5000), 'a', 1)", value)
    app.init()
    app.run("INSERT INTO events VALUES (%s, 2, repeat('x', 5000), 'a', 1)", value)
    found = [row[:4] for row in Reading(app, SMALL).poll()]
    assert found == [(value, nr, b"x" * 5_000, ("a",)) for nr in (1, 2)]


@pytest.mark.parametrize("kind", ["citext", "text COLLATE anycase"])
@pytest.mark.parametrize("how", WAYS)
@pytest.mark.sampled
def test_ids_that_differ_in_case_stay_apart(
    application: MakeApplication, kind: str, how: str
) -> None:
    app = application(
        "CREATE EXTENSION citext; CREATE COLLATION anycase"
        " (provider = icu, locale = 'und-u-ks-level2', deterministic = false);"
        f" CREATE TABLE events (persistence_id {kind}, sequence_nr bigint, payload text,"
        " tags text, timestamp bigint, id bigserial UNIQUE)",
        "actor-ts",
        how,
        **({"id": "id"} if how == "gaps" else {}),
        tags_column="persistence_id",
        tags_format="category",
    )
    events = [("u-A", 1), ("u-a", 1), ("u-A", 2), ("u-a", 2), ("u-A", 3), ("u-a", 3)]
    for pid, nr in events:
        app.run("INSERT INTO events VALUES (%s, %s, %s, '', 1)", pid, nr, pid * 2_000)
        if (pid, nr) == ("u-A", 2):
            app.init()
    reading, rows = Reading(app, SMALL), []
    for _ in events:
        rows += reading.page().rows
        reading.restart()
    assert sorted(keys(rows)) == sorted(events)
    assert all(row.payload == row.persistence_id.encode() * 2_000 for row in rows)
    assert keys(reading.journal.read_entity("u-a", 2, 2)[0]) == [("u-a", 2)]
    assert "treats ids as equal" in app.findings("warning")


@pytest.fixture
def database_in(postgres: PostgresServer) -> Iterator[Callable[[str], str]]:
    """Creates a database with an encoding, and returns its URL."""
    name = f"encoded_{uuid.uuid4().hex}"
    with psycopg.connect(postgres.url(), autocommit=True) as conn:

        def create(encoding: str) -> str:
            options = f"ENCODING '{encoding}' LOCALE 'C' TEMPLATE template0"
            conn.execute(f"CREATE DATABASE {name} {options}".encode())
            return f"{postgres.url().rpartition('/')[0]}/{name}"

        yield create
        conn.execute(f"DROP DATABASE IF EXISTS {name} WITH (FORCE)".encode())


@pytest.mark.parametrize(
    ("encoding", "good", "bad"),
    [
        ("LATIN1", b"\xe9", None),
        ("WIN1252", b"\xe9", b"\x81"),
        ("SQL_ASCII", "é".encode(), b"\xe9"),
    ],
)
@pytest.mark.parametrize("how", ["outbox", "gaps"])
def test_databases_that_are_not_utf_8(
    database_in: Callable[[str], str],
    application: MakeApplication,
    encoding: str,
    good: bytes,
    bad: bytes | None,
    how: str,
) -> None:
    app = application(EVENTS, "actor-ts", how, url=database_in(encoding), id="id")
    text = "convert_from(%s, getdatabaseencoding())"
    written = [(good, good * 3_000, good)]
    written += [(bad, good, good), (b"payload", bad, good), (b"tags", good, bad)] if bad else []
    for nr in (1, 2):
        for pid, payload, tags in written:
            insert = f"INSERT INTO events VALUES ({text}, {nr}, {text}, {text}, 1)"
            app.run(insert, pid, payload, tags)
        app.init()
    reading = Reading(app, PageLimits(max_rows=1, max_bytes=100))
    rows = reading.poll()
    reading.restart()
    assert rows[0][:4] == ("é", 1, "é".encode() * 3_000, ("é",))
    assert payloads(rows) == (["é" * 3_000, *(["parked", "parked", "é"] if bad else [])]) * 2
    if bad:
        assert rows[1].persistence_id == stand_in_id(bad)
        assert rows[3].tags == (bad.decode("ascii", "surrogateescape"),), "no topic has this name"
    assert app.health().tags(100, 100) == ["é"]
    source = app.close_later(PostgresSource(app.url, app.table, reading.cursor, MAX_PAYLOAD))
    require_same_content(source, rows)


@pytest.mark.parametrize("isolation", ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"])
def test_a_second_event_with_one_key_is_parked(
    application: MakeApplication, isolation: str
) -> None:
    app = application(EVENTS.replace("UNIQUE (", "UNIQUE (id, "), "actor-ts", "outbox")
    app.init()
    assert "no unique index on (persistence_id, sequence_nr)" in app.findings("warning")
    with psycopg.connect(app.url) as other:
        other.execute(f"SET TRANSACTION ISOLATION LEVEL {isolation}; SELECT 1".encode())
        app.run("INSERT INTO events VALUES ('a', 1, 'first', 't', 1)")
        other.execute("INSERT INTO events VALUES ('a', 1, 'second', 't', 1)")
    first, second = Reading(app).poll()
    assert (first.payload, second.payload, type(second)) == (b"first", b"second", UnreadableRow)


def test_init_refuses_a_table_with_two_events_under_one_key(application: MakeApplication) -> None:
    app = application(EVENTS.replace("UNIQUE (", "UNIQUE (id, "), "actor-ts", "outbox")
    app.run("INSERT INTO events VALUES ('a', 1, 'first', 't', 1), ('a', 1, 'second', 't', 1)")
    with pytest.raises(SetupError, match="holds several events 'a'/1"):
        app.init()


def test_check_warns_of_columns_that_lose_data(application: MakeApplication) -> None:
    ddl = EVENTS.replace("payload text", "payload char(9)").replace("stamp bigint", "stamp real")
    app = application(ddl, "actor-ts", "outbox", timestamp_format="s")
    app.init()
    assert "column payload of public.events has type character" in app.findings("warning")
    assert "column timestamp of public.events has type real" in app.findings("warning")


def test_a_row_without_an_id_is_reported_under_ordering_gaps(application: MakeApplication) -> None:
    app = application(
        f"{EVENTS}; ALTER TABLE events ALTER id DROP NOT NULL", "actor-ts", "gaps", id="id"
    )
    app.init()
    assert "column id of public.events may be NULL" in app.findings("warning")
    app.run("INSERT INTO events VALUES ('a', 1, '', 't', 1, NULL)")
    assert "ids below 1 or NULL" in app.findings("error")
