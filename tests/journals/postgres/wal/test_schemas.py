"""Ordering wal under migrations, in odd databases, and with values that no event can hold."""

import tracemalloc
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from dataclasses import replace

import psycopg
import pytest
from hypothesis import HealthCheck, given, seed, settings
from hypothesis import strategies as st

from bridge.core.model.limits import STAND_IN_PREFIX, EventLimits
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.errors import OperatorError, SetupError
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.table import JournalTable
from bridge.layouts import Layout, TagColumn
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.journals.postgres.subject import PostgresSubject
from tests.logs.capture import capture_logs
from tests.services import PostgresServer

LAYOUT = Layout("ev", ("id",), "nr", "body", TagColumn("tag", "value"), timestamp="at")
COLUMNS = "note text, id text, nr int, body text, tag text, at timestamptz"
TABLE = f"CREATE TABLE ev ({COLUMNS})"
PARTITIONED = (
    f"{TABLE} PARTITION BY LIST (id); CREATE TABLE ev_p PARTITION OF ev FOR VALUES IN ('p')"
)
SMALL = PageLimits(100, 1_000_000, EventLimits(payload_bytes=10_000, metadata_bytes=5_000))


def table_of(layout: Layout) -> JournalTable:
    return JournalTable("custom", None, "public", "ev", reader=(APP, NAME), columns=layout)


class Events(PostgresSubject):
    """A journal of any definition."""

    def add(self, nr: int, entity: str = "p", into: str = "ev") -> None:
        self.run(
            f"INSERT INTO {into} (id, nr, body, tag, at)"
            f" VALUES ('{entity}', {nr}, '{nr}', 'a', 'epoch')"
        )

    def publication(self) -> str:
        return str(self.run("SELECT pubname FROM pg_publication")[0][0])

    def assert_init_recovers(self, *deleted: tuple[str, int]) -> None:
        self.installer().install(None)
        assert self.installer().inspect().errors == ()
        stored = self.run("SELECT id, nr FROM ev")
        assert sorted(keys(Reading(self).poll())) == sorted([*stored, *deleted])


Create = Callable[..., Events]


@pytest.fixture
def create(postgres: PostgresServer) -> Iterator[Create]:
    with ExitStack() as stack:

        def installed(ddl: str, layout: Layout = LAYOUT, encoding: str | None = None) -> Events:
            url = postgres.create_database(encoding=encoding)
            stack.callback(postgres.drop_database, url)
            events = stack.enter_context(closing(Events(url, table_of(layout), prepared=True)))
            events.run(ddl)
            events.installer().install(None)
            return events

        yield installed


def contents(rows: list[JournalRow]) -> list[tuple[object, ...]]:
    return [(row.sequence_nr, row.payload, row.tags) for row in rows]


def expected(*numbers: int) -> list[tuple[object, ...]]:
    return [(nr, str(nr).encode(), ("a",)) for nr in numbers]


@pytest.mark.parametrize("kind", ["partition", "child"])
def test_each_relation_is_read_by_its_own_columns(create: Create, kind: str) -> None:
    other = "CREATE TABLE other (at timestamptz, tag text, body text, nr int, id text, note text)"
    events = create(
        f"{PARTITIONED}; {other}; ALTER TABLE ev ATTACH PARTITION other DEFAULT"
        if kind == "partition"
        else f"{TABLE}; {other}; ALTER TABLE other INHERIT ev"
    )
    for nr in (1, 3):
        events.add(nr)
        events.add(nr + 1, "q", into="other")
    assert contents(Reading(events).poll()) == expected(1, 2, 3, 4)


def test_ordinary_migrations_stop_nothing(create: Create) -> None:
    events = create(PARTITIONED)
    running, stopped = Reading(events), Reading(events)
    migrations = (
        "ALTER TABLE ev RENAME note TO remark",
        "ALTER TABLE ev ALTER remark TYPE int USING 0",
        "CREATE DOMAIN positive AS int NOT NULL DEFAULT 1; ALTER TABLE ev ADD more positive",
        "ALTER TABLE ev DROP remark",
        "ALTER TABLE ev ADD length int GENERATED ALWAYS AS (length(tag)) STORED",
        "ALTER TABLE ev ALTER nr TYPE bigint, ALTER body TYPE jsonb USING to_jsonb(nr)",
        "CREATE TABLE ev_q PARTITION OF ev FOR VALUES IN ('q')",
        "CREATE INDEX ON ev (nr)",
        "ALTER TABLE ev OWNER TO pg_database_owner; GRANT SELECT ON ev TO PUBLIC",
        "REVOKE USAGE ON TYPE ev FROM PUBLIC",
        "CREATE TABLE _ev ()",  # renames the array type of ev
        "VACUUM FULL ev, pg_inherits, pg_publication, pg_publication_rel, pg_type",
        "TRUNCATE ev_p",
        "CLUSTER ev_p USING ev_p_nr_idx",
        "ALTER TABLE ev ADD drawn float8 DEFAULT random()",
    )
    seen = []
    with capture_logs() as logs:
        for nr, migration in enumerate(migrations):
            events.add(nr)
            events.run(migration)
            seen += running.poll()
        stopped.restart()
    assert _undone(logs) == []
    assert contents(seen) == contents(stopped.poll()) == expected(*range(len(migrations)))


def test_values_need_not_fit_the_present_type(create: Create) -> None:
    events = create(
        f"CREATE TYPE kind AS ENUM ('old'); {TABLE.replace('id text', 'id kind')};"
        " ALTER TABLE ev ALTER tag TYPE varchar(9)"
    )
    events.run("INSERT INTO ev VALUES ('', 'old', 1, 'no json', 'long', 'epoch')")
    events.run(
        "ALTER TYPE kind RENAME VALUE 'old' TO 'new';"
        " ALTER TABLE ev ALTER body TYPE jsonb USING '1', ALTER tag TYPE varchar(1) USING 'l'"
    )
    [row] = Reading(events).poll()
    assert (row.persistence_id, row.payload, row.tags) == ("old", b"no json", ("long",))


def test_a_renamed_column_is_found_by_its_position(create: Create) -> None:
    events = create(TABLE)
    reading = Reading(events)
    reading.poll()
    events.add(1)
    events.run("ALTER TABLE ev RENAME body TO content")
    events.run("INSERT INTO ev VALUES ('', 'p', 2, '2', 'a', 'epoch')")
    events.table = table_of(replace(LAYOUT, payload="content"))
    with pytest.raises(OperatorError, match="without body"):
        reading.poll()
    assert contents(Reading(events).poll()) == expected(1, 2)


@pytest.mark.parametrize(
    ("migration", "changes", "message"),
    [
        ("DROP note; ALTER TABLE ev RENAME body TO b", {"payload": "b"}, "without b"),
        ("ADD b text DEFAULT 'x'", {"payload": "b"}, "without b"),
        ("ALTER body TYPE bytea USING body::bytea", {"binary": True}, "had the type text"),
        ("ALTER at TYPE bigint USING 0", {"time_format": "ms"}, "had other types"),
    ],
)
def test_rows_that_no_longer_fit_the_layout_are_named(
    create: Create, migration: str, changes: dict[str, object], message: str
) -> None:
    events = create(TABLE)
    events.add(1)
    events.run(f"ALTER TABLE ev {migration}")
    events.table = table_of(replace(LAYOUT, **changes))
    with pytest.raises(OperatorError, match=message):
        Reading(events).poll()
    events.run("SELECT pg_drop_replication_slot(%s)", events.publication())
    events.assert_init_recovers()


def test_the_settings_of_the_database_do_not_change_a_record(create: Create) -> None:
    layout = replace(LAYOUT, binary=True, headers=("span", "ratio", "at"))
    columns = COLUMNS.replace("body text", "body bytea")
    events = create(f"CREATE TABLE ev ({columns}, span interval, ratio float8)", layout)
    for setting in (
        "DateStyle = 'SQL, DMY'",
        "TimeZone = 'Asia/Kolkata'",  # printed as IST, which is read as Israel's time
        "IntervalStyle = sql_standard",
        "bytea_output = escape",
        "extra_float_digits = -10",
    ):
        events.run(f"ALTER DATABASE {events.url.rpartition('/')[2]} SET {setting}")
    events.run(
        r"INSERT INTO ev VALUES ('', 'p', 1, '\x00ff5c', 'a', '1970-01-02Z', '-1 day', 1 / 3.0)"
    )
    reading = Reading(events)
    [row] = reading.poll()
    assert (row.payload, row.timestamp_ms) == (b"\0\xff\\", 86_400_000)
    assert dict(row.metadata) == {
        "at": "1970-01-02 00:00:00+00",
        "ratio": "0.3333333333333333",
        "span": "-1 days",
    }
    [stored], _ = reading.journal.read_entity("p", 1, 1)
    assert stored[:-1] == row[:-1]


@pytest.mark.parametrize(
    ("encoding", "word", "invalid"),
    [
        ("LATIN1", "636166e9", None),
        ("WIN1252", "636166e9", "81"),
        ("SQL_ASCII", "636166c3a9", "ff"),
    ],
)
def test_other_encodings_are_published_as_utf8(
    create: Create, encoding: str, word: str, invalid: str | None
) -> None:
    def text(digits: str) -> str:
        return rf"convert_from('\x{digits}', '{encoding}')"

    events = create(TABLE, encoding=encoding)
    good, bad = text(word), text(invalid or word)
    events.run(
        f"INSERT INTO ev VALUES ({bad}, {good}, 1, {good}, {good}, 'epoch'),"
        f" ('', 'q', 1, {bad}, 'a', 'epoch'), ('', {bad}, 2, '', 'a', 'epoch')"
    )
    reading = Reading(events)
    first, *others = reading.poll()
    assert (first.persistence_id, first.payload, first.tags) == ("café", "café".encode(), ("café",))
    assert [isinstance(row, UnreadableRow) for row in others] == [invalid is not None] * 2
    reading.restart()


def test_large_values_are_parked_without_being_copied(create: Create) -> None:
    events = create(TABLE)
    reading, size = Reading(events, SMALL), 20_000_000
    huge = f"repeat('x', {size})"
    events.run(
        f"INSERT INTO ev VALUES ('', 'payload', 1, {huge}, 'a', 'epoch'),"
        f" ('', 'tags', 1, '', {huge}, 'epoch'), ('', {huge}, 1, '', 'a', 'epoch'),"
        f" ('', 'type', 1, '', repeat('x', 6000), 'epoch'), ({huge}, 'p', 1, '1', 'a', 'epoch')"
    )
    tracemalloc.start()
    try:
        payload, tags, id_, smaller, sound = reading.poll()
        assert tracemalloc.get_traced_memory()[1] < size // 4
    finally:
        tracemalloc.stop()
    assert isinstance(payload, UnreadableRow)
    assert (payload.payload_bytes, payload.tags) == (size, ("a",))
    for row in (tags, smaller):
        assert isinstance(row, UnreadableRow)
        assert ("max_metadata_bytes" in row.reason, row.tags_known) == (True, False)
    assert id_.persistence_id.startswith(STAND_IN_PREFIX)
    assert keys(reading.journal.read_entity(id_.persistence_id, 1, 1)[0]) == keys([id_])
    assert (contents([sound]), type(sound)) == (expected(1), JournalRow)


_TEXT = st.none() | st.text(st.characters(exclude_characters="\0", codec="utf-8"), max_size=12)
_TIMES = st.sampled_from([None, "infinity", "-infinity", "4713-01-01 BC", "294276-12-31", "epoch"])


def test_any_row_is_read_from_the_log_as_from_the_table(create: Create) -> None:
    events = create(f"CREATE TABLE ev ({COLUMNS}, meta text)", replace(LAYOUT, metadata="meta"))
    reading = Reading(events)

    @seed(16)
    @settings(max_examples=40, suppress_health_check=list(HealthCheck), database=None)
    @given(
        st.tuples(_TEXT, st.none() | st.integers(-(2**31), 2**31 - 1), _TEXT, _TEXT, _TIMES, _TEXT)
    )
    def check(values: tuple[object, ...]) -> None:
        events.run("DELETE FROM ev")
        events.run("INSERT INTO ev VALUES ('', %s, %s, %s, %s, %s, %s)", *values)
        [row] = reading.poll()
        [stored], _ = reading.journal.read_entity(row.persistence_id, row[1], row[1])
        assert (stored[:-1], type(stored)) == (row[:-1], type(row))

    check()


def test_the_slot_is_created_beside_rows_with_unusable_keys(create: Create) -> None:
    events = create(
        f"{TABLE.replace('nr int', 'nr bigint')}; INSERT INTO ev (id, nr, body) VALUES"
        " (NULL, 1, ''), ('p', NULL, ''), ('p', 1, 'a'), ('p', 1, 'b'), ('p', 2, ''),"
        " ('q', -9223372036854775808, ''), (repeat('x', 100000), 1, '')"
    )
    assert len(Reading(events).poll()) == 7


def test_a_generated_column_is_refused(create: Create) -> None:
    generated = "tag text GENERATED ALWAYS AS (id) STORED"
    with pytest.raises(SetupError, match="column tag is generated"):
        create(TABLE.replace("tag text", generated))
    events = create(TABLE)
    reading = Reading(events)
    reading.poll()
    events.run(f"ALTER TABLE ev DROP tag, ADD {generated}")
    with pytest.raises(SetupError, match="column tag is generated"):
        reading.poll()
    assert any("generated" in found.what for found in events.installer().inspect().errors)


ROW = "(id, nr, body, tag, at) VALUES ('q', 1, '1', 'a', 'epoch')"
ATTACH = "ALTER TABLE ev ATTACH PARTITION ev_q FOR VALUES IN ('q')"
HIDING = {
    "swap": (
        TABLE,
        "CREATE TABLE copy AS TABLE ev; ALTER TABLE ev RENAME TO old;"
        f" ALTER TABLE copy RENAME TO ev; INSERT INTO ev {ROW}",
        "another table has taken its name",
    ),
    "child": (TABLE, f"CREATE TABLE c () INHERITS (ev); INSERT INTO c {ROW}", "child table c"),
    "filled partition": (
        PARTITIONED,
        f"CREATE TABLE ev_q (LIKE ev); INSERT INTO ev_q {ROW}; {ATTACH}",
        "ev_q held rows",
    ),
    "filled earlier": (
        f"{PARTITIONED}; CREATE TABLE ev_q (LIKE ev); INSERT INTO ev_q {ROW}",
        ATTACH,
        "ev_q held rows",
    ),
    "only deletes": (
        TABLE,
        "ALTER TABLE ev REPLICA IDENTITY FULL; ALTER PUBLICATION {0} SET (publish = 'delete');"
        f" INSERT INTO ev {ROW}; DELETE FROM ev WHERE id = 'p';"
        " ALTER PUBLICATION {0} SET (publish = 'insert')",
        "publication .* was changed",
    ),
    "row filter": (
        TABLE,
        f"ALTER PUBLICATION {{0}} SET TABLE ev WHERE (id = 'p'); INSERT INTO ev {ROW};"
        " ALTER PUBLICATION {0} SET TABLE ev",
        "publication .* was changed",
    ),
    "column list": (
        TABLE,
        f"ALTER PUBLICATION {{0}} SET TABLE ev (id, nr); INSERT INTO ev {ROW}",
        "publication .* was changed",
    ),
}


@pytest.mark.parametrize("kind", HIDING)
def test_hidden_rows_stop_the_relay_until_init(create: Create, kind: str) -> None:
    ddl, change, message = HIDING[kind]
    events = create(ddl)
    events.add(1)
    reading = Reading(events)
    reading.poll()
    events.run(change.format(events.publication()))
    for attempt in (reading.poll, reading.restart):
        with pytest.raises(OperatorError, match=message):
            attempt()
    assert events.installer().inspect().errors
    events.assert_init_recovers(*([("p", 1)] if kind == "only deletes" else []))


_WRITE = "INSERT INTO ev (id, nr, body, tag, at) VALUES ('p', 2, '2', 'a', 'epoch')"
_SWAP = f"ALTER TABLE copy RENAME TO ev; {_WRITE}; ALTER TABLE ev RENAME TO copy"
_UNLOGGED = f"ALTER TABLE ev_p SET UNLOGGED; {_WRITE}; ALTER TABLE ev_p SET LOGGED"
UNDONE = {
    "name": (TABLE, f"ALTER TABLE ev RENAME TO old; {_SWAP}; ALTER TABLE old RENAME TO ev", "ev"),
    "schema": (
        f"{TABLE}; CREATE SCHEMA s",
        f"ALTER TABLE ev SET SCHEMA s; {_SWAP}; ALTER TABLE s.ev SET SCHEMA public",
        "ev",
    ),
    "unlogged": (PARTITIONED, f"{_UNLOGGED}; TRUNCATE ev_p; GRANT ALL ON ev_p TO PUBLIC", "ev_p"),
    "created unlogged": (
        PARTITIONED,
        "CREATE UNLOGGED TABLE ev_q PARTITION OF ev FOR VALUES IN ('q');"
        f" INSERT INTO ev {ROW}; ALTER TABLE ev_q SET LOGGED",
        "ev_q",
    ),
}


@pytest.mark.parametrize("restarts", [False, True], ids=["running", "stopped"])
@pytest.mark.parametrize("kind", UNDONE)
def test_a_change_that_is_undone_before_a_check_is_reported_once(create, kind, restarts):
    ddl, change, table = UNDONE[kind]
    events = create(f"{ddl}; CREATE TABLE copy (LIKE ev)")
    reading = Reading(events)
    reading.poll()
    for statement in change.split("; "):
        events.run(statement)
    with capture_logs() as logs:
        if restarts:
            events.installer().install(None)
            reading.restart()
        events.add(3)
        assert contents(reading.poll()) == expected(3)
        reading.restart()
    assert [name.removeprefix("public.") for name in _undone(logs)] == [table]
    assert events.run(f"SELECT 1 FROM {_state_table(events)} WHERE key = 'table_change_undone'")


_RETYPE = "ALTER TABLE ev ALTER note TYPE int USING 0"
_CREATE_UNLOGGED = f"CREATE UNLOGGED TABLE ev_q PARTITION OF ev DEFAULT; INSERT INTO ev {ROW}"
DISGUISED = {
    "a column's rewrite follows": ([*_UNLOGGED.split("; "), _RETYPE], "ev_p"),
    "with a new column": ([f"{_UNLOGGED}; ALTER TABLE ev ADD more int"], "ev_p"),
    "with its creation": ([f"{_CREATE_UNLOGGED}; ALTER TABLE ev_q SET LOGGED"], "ev_q"),
}


@pytest.mark.parametrize("kind", DISGUISED)
def test_a_rewrite_that_may_hide_set_logged_is_logged_once(create, kind):
    transactions, table = DISGUISED[kind]
    events = create(PARTITIONED)
    reading = Reading(events)
    reading.poll()
    with capture_logs() as logs:
        for statements in transactions:
            events.run(statements)
        events.add(3)
        assert contents(reading.poll()) == expected(3)
        reading.restart()
    assert _undone(logs, "table_rewritten") == [table]


def test_maintenance_is_not_taken_for_a_rewrite(create):
    events = create(f"{PARTITIONED}; CREATE INDEX by_nr ON ev_p (nr)")
    reading = Reading(events)
    with capture_logs() as logs:
        for statement in ("VACUUM FULL ev", "CLUSTER ev_p USING by_nr", "TRUNCATE ev"):
            events.run(statement)
        reading.restart()
    assert _undone(logs) == _undone(logs, "table_rewritten") == []


@pytest.mark.parametrize("change", [_UNLOGGED, "VACUUM FULL ev"])
def test_a_rewrite_without_a_toast_table_is_only_information(create, change):
    events = create(PARTITIONED.replace(" text", " varchar(9)"))
    reading = Reading(events)
    events.run(change)
    with capture_logs() as logs:
        reading.restart()
    assert (_undone(logs), _undone(logs, "table_rewritten")) == ([], ["ev_p"])


@pytest.mark.parametrize("is_older_slot", [False, True])
def test_an_undone_option_is_still_detected_after_a_new_owner(create, is_older_slot):
    events = create(TABLE)
    if is_older_slot:
        events.run(f"DELETE FROM {_state_table(events)} WHERE key = 'publication_version'")
    alter = f"ALTER PUBLICATION {events.publication()}"
    events.run(f"{alter} OWNER TO pg_monitor")
    reading = Reading(events)
    events.add(1)
    assert contents(reading.poll()) == expected(1)
    events.run(f"{alter} SET (publish = ''); {alter} SET (publish = 'insert')")
    with pytest.raises(OperatorError, match=r"publication .* was changed"):
        reading.poll()


def test_a_slot_without_recorded_versions_reports_no_earlier_change(create):
    events = create(f"{PARTITIONED}; ALTER TABLE ev_p SET UNLOGGED; ALTER TABLE ev_p SET LOGGED")
    events.run(f"DELETE FROM {_state_table(events)} WHERE key = 'table_versions'")
    with capture_logs() as logs:
        reading = Reading(events)
        assert _undone(logs) == []
        events.run(_UNLOGGED)
        reading.restart()
    assert _undone(logs) == ["ev_p"]


def _undone(logs, event="table_change_undone"):
    return [one["table"] for one in logs if one["event"] == event]


def _state_table(events):
    [(name,)] = events.run("SELECT oid::regclass FROM pg_class WHERE relname = 'bridge_state'")
    return name


def test_a_partition_that_is_written_after_it_is_attached_stops_nothing(create: Create) -> None:
    events = create(PARTITIONED)
    reading = Reading(events)
    with psycopg.connect(events.url) as earlier:
        earlier.execute("SELECT pg_current_xact_id()")
        events.run(f"CREATE TABLE ev_q (LIKE ev); {ATTACH}; INSERT INTO ev {ROW}")
        earlier.execute("INSERT INTO ev (id, nr) VALUES ('q', 2)")
    assert keys(reading.poll()) == [("q", 1), ("q", 2)]


def test_an_unlogged_partition_is_not_forgotten(create: Create) -> None:
    events = create(PARTITIONED)
    reading = Reading(events)
    events.run("ALTER TABLE ev_p SET UNLOGGED")
    events.add(1)
    with pytest.raises(OperatorError, match="ev_p was not logged"):
        reading.poll()
    with pytest.raises(SetupError, match="rows of ev_p are not in the write-ahead log"):
        events.installer().install(None)
    events.run("ALTER TABLE ev_p SET LOGGED")
    with pytest.raises(OperatorError, match="ev_p was not logged"):
        reading.restart()
    events.assert_init_recovers()


def test_row_security_stops_the_backfill(create: Create) -> None:
    events = create(f"{TABLE}; INSERT INTO ev {ROW}")
    role = f"reader_{events.url[-8:]}"
    events.run(f"CREATE ROLE {role} LOGIN REPLICATION")
    try:
        events.installer().install(role)
        url = events.url.replace("postgres@", f"{role}@")
        with closing(Events(url, events.table, prepared=True)) as limited:
            reading = Reading(limited)
            events.run("ALTER TABLE ev ENABLE ROW LEVEL SECURITY")
            with pytest.raises(SetupError, match="BYPASSRLS"):
                reading.poll()
            events.run(f"ALTER ROLE {role} BYPASSRLS")
            reading.restart()
            assert keys(reading.poll()) == [("q", 1)]
    finally:
        events.run(f"DROP OWNED BY {role}; DROP ROLE {role}")
