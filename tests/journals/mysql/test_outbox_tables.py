"""The backfill, the trigger and the binary log give the same events of a table as it is."""

import json
import time
from contextlib import closing

import pytest

from bridge.config import Journal
from bridge.journals.mysql.binlog.factory import FACTORIES, OUTBOX_FACTORIES
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.verify import MysqlSource
from tests.contracts.journal_subject import APP, NAME, Reading
from tests.journals.mysql.libraries import LIBRARIES, PAYLOAD
from tests.journals.mysql.subject import ON_MARIADB, ON_MYSQL, Client, MysqlSubject
from tests.ops.verify.content_check import MAX_PAYLOAD

_ORDERINGS = ("gaps", "binlog")


def _subject(url, ordering, **keys):
    journal = Journal.model_validate({"source": "/shop", "url": url, "ordering": ordering, **keys})
    reader = (APP, NAME) if ordering == "binlog" else None
    table = MysqlTable(
        journal.layout, journal.install, journal.table, reader, journal.effective_layout
    )
    return closing(MysqlSubject(url, table))


def _insert(subject, rows):
    """Insert rows of values, or of SQL; in a time zone that is not UTC only if they are SQL."""
    table = f"`{subject.table.table}`"
    with closing(Client(subject.url)) as client:
        for row in rows:
            if isinstance(row, str):
                client.execute("SET time_zone = '+05:30', sql_mode = ''")
                client.execute(f"INSERT INTO {table} VALUES ({row})")
            else:
                client.execute("SET time_zone = '+00:00'")
                client.execute(f"INSERT INTO {table} VALUES %s", (row,))
                assert not [w for w in client.execute("SHOW WARNINGS") if w[0] != "Note"]


def _read(subject, rows, *, as_backfill):
    """Install on an empty table; return the events of rows written before or after that."""
    subject.run(f"DELETE FROM `{subject.table.table}`")
    _insert(subject, rows if as_backfill else ())
    subject.installer().install(None)
    assert subject.installer().inspect().errors == ()
    _insert(subject, () if as_backfill else rows)
    reading = Reading(subject)
    events = reading.poll()
    factories = OUTBOX_FACTORIES if subject.table.is_unnumbered else FACTORIES
    source = factories.new_source if subject.table.reader else MysqlSource
    with closing(source(subject.url, subject.table, None, MAX_PAYLOAD)) as table:
        assert sorted(row[0].decode() for row in table.rows()) == sorted(e[0] for e in events)
    reading.journal.close()
    subject.installer().uninstall(None, drop_events=True)
    return events


def _read_in_all_ways(url, definition, rows, **columns):
    """Return the events of a custom layout, which must not depend on how they are read."""
    found = []
    for ordering in _ORDERINGS:
        with _subject(url, ordering, layout="custom", columns=columns) as subject:
            subject.run(f"CREATE TABLE IF NOT EXISTS events ({definition})")
            found += [_read(subject, rows, as_backfill=flag) for flag in (True, False)]
    timed = "timestamp" in columns
    first, *others = (
        [
            (e[0], e.payload, e.tags, timed and e[4], e[5], _is_parked(e) or e.metadata)
            for e in events
        ]
        for events in found
    )
    assert others == [first] * 3
    assert len(first) == len(rows)
    return found[-1]


def _is_parked(event):
    return hasattr(event, "reason")


@pytest.mark.parametrize("ordering", _ORDERINGS)
@pytest.mark.parametrize("library", LIBRARIES, ids=lambda library: library.layout)
def test_a_librarys_table_attaches(logged_url, library, ordering):
    with _subject(logged_url, ordering, layout=library.layout, table=library.table) as subject:
        subject.run(f"CREATE TABLE `{library.table}` ({library.columns})")
        for as_backfill in (True, False):
            [event] = _read(subject, [library.row], as_backfill=as_backfill)
            assert not _is_parked(event), event.reason
            assert (event.persistence_id, event.event_type) == (library.key, library.event_type)
            assert (json.loads(event.payload), event.tags) == (PAYLOAD, (library.tag,))
            if library.time_ms is None:
                assert abs(event.timestamp_ms / 1000 - time.time()) < 600
            else:
                assert event.timestamp_ms == library.time_ms


@pytest.mark.parametrize("kind", ["LONGTEXT", "LONGBLOB"])
def test_paths_are_followed_through_strings_and_never_fail(logged_url, kind):
    meta = {"key": "é🙂", "a.b": 7, "tags": ["x", "y"]}
    whole = {"meta": meta, "data": {"n": 1}}
    documents = [
        json.dumps(whole),
        json.dumps(json.dumps(whole)),
        json.dumps({"meta": json.dumps(meta), "data": "plain"}, ensure_ascii=False),
        json.dumps({"meta": {"key": None, "a.b": "null"}, "data": [1]}),
        '{"meta": {"key": "k"}, "data": null}',
        '{"meta": {"key": "k"}, "data": ',
        '"',
        "",
        None,
    ]
    events = _read_in_all_ways(
        logged_url,
        f"n INT PRIMARY KEY, Doc {kind}",
        list(enumerate(documents)),
        id="n",
        persistence_id='doc."meta"."key"',
        optional_key=True,
        payload='doc."data"',
        event_type='doc."meta"."a.b"',
        headers=["n", 'doc."meta"."key"'],
        tags_column='doc."meta"."tags"',
    )
    assert [(e[0], e.payload, e.event_type) for e in events[:4]] == [
        ("é🙂", b'{"n": 1}', "7"),
        ("é🙂", b'{"n": 1}', "7"),
        ("é🙂", b"plain", "7"),
        ("3", b"[1]", "null"),
    ]
    assert (events[0].tags, events[0].metadata) == (("x", "y"), (("key", "é🙂"), ("n", "0")))
    assert not any(map(_is_parked, events[:4]))
    for event, document in zip(events[4:], documents[4:], strict=True):
        assert 'no valid JSON at doc."data"' in event.reason
        assert event.payload == (document and document.encode()) or not document


def test_a_path_rounds_no_number(logged_url):
    long = "12.345678901234567891"
    values = [
        f'{{"a": {long}, "b": [true, -123456789012345678901234, 1.5, 9007199254740993]}}',
        f'{{"a": "\\" {long}, é🙂\\\\", "b": 1.2345678901234567891E-7}}',
        long,
    ]
    documents = [f'{{"k": {long}, "in": {{"data": {value}}}}}' for value in values]
    documents.append(json.dumps({"k": long, "in": f'{{"data": {values[0]}}}'}))
    events = _read_in_all_ways(
        logged_url,
        "n INT PRIMARY KEY, doc TEXT CHARACTER SET utf8mb4, more TEXT",
        [(n, document, f'{{"rate": {long}}}') for n, document in enumerate(documents)],
        id="n",
        persistence_id='doc."k"',
        payload='doc."in"."data"',
        metadata="more",
        headers="n",
        tags="t",
    )
    assert [event.payload.decode() for event in events] == [*values, values[0]]
    assert {(event[0], dict(event.metadata)["rate"]) for event in events} == {(long, long)}


@pytest.mark.parametrize("ordering", _ORDERINGS)
def test_json_that_is_too_deep_for_the_server_is_parked(logged_url, ordering):
    columns = {"id": "n", "payload": 'doc."data"', "persistence_id": 'k."k"', "tags": "t"}
    with _subject(logged_url, ordering, layout="custom", columns=columns) as subject:
        subject.run("CREATE TABLE events (n INT, k TEXT, doc TEXT)")
        subject.installer().install(None)
        reading = Reading(subject)
        reading.poll()
        documents = ['{"data": 1}', '{"data": ' + "[" * 200 + "]" * 200 + "}", '{"data": 2}']
        with closing(Client(logged_url)) as client:
            rows = [(n, '{"k": "a"}', doc) for n, doc in enumerate(documents)]
            client.execute("INSERT INTO events VALUES %s, %s, %s", rows)
        found = [(event[0], _is_parked(event)) for event in reading.poll()]
        assert found == [("a", False), ("a", True), ("a", False)]


def test_times_as_text_and_tags_of_several_columns(logged_url):
    times = {
        "2026-03-02T10:15:30.1239999Z": 1_772_446_530_123,
        "2026-03-02 10:15:30": 1_772_446_530_000,
        "2026-03-02T15:45:30.5+05:30": 1_772_446_530_500,
        "2026-03-02T09:45:30-0030": 1_772_446_530_000,
        "2026-03-02 09:15-01": 1_772_446_500_000,
        "2026-03-02": 1_772_409_600_000,
        "1772446530.25": 1_772_446_530_250,
        "1772446530123": 1_772_446_530_123,
        None: 0,
    }
    wrong = ["now", "", "2026-13-45T10:15:30Z", "0000-00-00", "2026-03-02T10:15:30 CET", "1" * 99]
    events = _read_in_all_ways(
        logged_url,
        "n INT PRIMARY KEY, at VARCHAR(99), a TEXT, b INT, body TEXT",
        [(n, at, "order", 2, "{}") for n, at in enumerate([*times, *wrong])],
        id="n",
        headers="n",
        payload="body",
        timestamp="at",
        timestamp_format="text",
        tags_column=["a", "b"],
    )
    assert [None if _is_parked(e) else e.timestamp_ms for e in events] == [
        *times.values(),
        *[None] * len(wrong),
    ]
    assert events[0].tags == ("order.2",)


_TIMES = {
    ("DATETIME(5)", "time"): [
        ("'1969-12-31 23:59:59.9995'", -1, "1969-12-31 23:59:59.99950"),
        ("'9999-01-02 03:04:05.06'", 253_370_862_245_060, "9999-01-02 03:04:05.06000"),
        ("0", None, None),
    ],
    ("TIMESTAMP(3) NULL", "time"): [
        # The writer's session is at +05:30.
        ("'2026-03-02 10:15:30.012'", 1_772_426_730_012, "2026-03-02 04:45:30.012"),
        ("0", None, None),
    ],
    ("DECIMAL(24, 11)", "s"): [
        ("1772446530.123456789", 1_772_446_530_123, "1772446530.12345678900"),
        ("-0.5", -500, "-0.50000000000"),
        ("0", 0, "0.00000000000"),
    ],
    ("DOUBLE", "s"): [
        ("1772446530.123", 1_772_446_530_123, "1772446530.123"),
        ("-1e-20", -1, "-1e-20"),  # rounded down, as the time in 1969 is
        ("1e300", None, None),
        ("1e15", 10**18, "1e15"),
        ("1e14", 10**17, "100000000000000"),
        ("1.5e-15", 0, "0.0000000000000015"),
    ],
}
"""By column type and format: a value in SQL, its time in ms and its header; None if parked."""


@pytest.mark.parametrize(("kind", "form"), _TIMES)
def test_times_and_headers_of_any_type(logged_url, kind, form):
    cases = [*_TIMES[kind, form], ("NULL", 0, None)]
    others = "x'0100', x'00ff', 18446744073709551615, b'1', '2026-03-02', 'ü', '{}'"
    events = _read_in_all_ways(
        logged_url,
        f"n INT PRIMARY KEY, at {kind}, k BINARY(16), a BLOB, b BIGINT UNSIGNED, c BIT, d DATE,"
        " e ENUM('ü') CHARSET latin1, body TEXT",
        [f"{n}, {value}, {others}" for n, (value, _, _) in enumerate(cases)],
        id="n",
        persistence_id="k",
        payload="body",
        timestamp="at",
        timestamp_format=form,
        headers=["n", "at", "a", "b", "c", "d", "e"],
        tags="t",
    )
    assert [None if _is_parked(e) else e.timestamp_ms for e in events] == [ms for _, ms, _ in cases]
    common = {"a": "00ff", "b": "18446744073709551615", "c": "1", "d": "2026-03-02", "e": "ü"}
    for n, (event, (_, time_ms, header)) in enumerate(zip(events, cases, strict=True)):
        assert event.persistence_id == "01000000-0000-0000-0000-000000000000"
        if time_ms is not None:
            own = {"n": str(n), "at": header} if header else {"n": str(n)}
            assert dict(event.metadata) == common | own


@ON_MARIADB
def test_a_uuid_column(logged_url):
    ids = ["8f14e45f-ceea-467a-9a36-dedd4bea2543", "6ccd780c-baba-1026-9564-5b8c65600000"]
    events = _read_in_all_ways(
        logged_url,
        "n INT, id UUID PRIMARY KEY, body TEXT",
        [(n, one, "{}") for n, one in enumerate(ids)],
        **{"id": "n", "event_id": "id", "headers": "id", "payload": "body", "tags_column": "id"},
    )
    assert [(event[0], *event.tags) for event in events] == [(one, one) for one in ids]


@ON_MYSQL
def test_binary_json_is_printed_as_the_server_prints_it(logged_url):
    numbers = [0, -1, 2**15, -(2**31), 2**32, 2**63, -(2**63), 1.0, -0.0, 0.1, 1 / 3, 2.0**60]
    numbers += [digits * 10.0**power for digits in (1, -1.25, 1 / 7) for power in range(-20, 21)]
    documents = [
        *(None, True, "", 1.5, [], {}, numbers),
        {"b": [False, None, {"": 1}], "aa": "".join(map(chr, range(300))) + "🙂"},
        {"large": "x" * 70_000, "numbers": numbers, "list": ["y" * 70_000, 2**20]},
    ]
    built = (
        "JSON_ARRAY(1.50, -12345678901.000000000123, DATE '2026-03-02', TIME '-100:02:03.5',"
        " TIMESTAMP '2026-03-02 01:02:03', x'00ff', CAST(REPEAT('z', 100) AS BINARY), b'11')"
    )
    _read_in_all_ways(
        logged_url,
        "n INT PRIMARY KEY, body JSON",
        [*enumerate(map(json.dumps, documents)), f"98, {built}", (99, None)],
        **{"id": "n", "headers": "n", "payload": "body", "tags": "t"},
    )


def test_the_log_gives_numbered_rows_the_keys_that_the_table_gives(logged_url):
    columns = {"persistence_id": "k", "sequence_nr": "n", "payload": "body", "deleted": "gone"}
    with _subject(
        logged_url, "binlog", layout="custom", columns=columns | {"tags": "t"}
    ) as subject:
        subject.run("CREATE TABLE events (k VARCHAR(9), n INT, body TEXT, gone BIT)")
        subject.installer().install(None)
        reading = Reading(subject)
        _insert(
            subject, [("a", 1, "1", 0), ("a", 2, "2", 1), (None, 1, "3", 0), ("b", None, "", 0)]
        )
        events = reading.poll()
        assert [(e.payload, _is_parked(e)) for e in events] == [(b"1", 0), (b"3", 1), (b"", 1)]
        for event in events:
            [stored], _ = reading.journal.read_entity(event[0], event[1], event[1])
            assert stored[:3] == event[:3]
        reading.restart()
        assert reading.recent == [event[:2] for event in events]


def test_a_star_in_a_name_is_no_pattern_for_a_numbered_table_or_a_trigger():
    for keys in ({"layout": "actor-ts", "ordering": "binlog"}, {"layout": "debezium-outbox"}):
        assert (
            Journal.model_validate(
                {"source": "/shop", "url": "mysql://u@h/d", "table": "a*", **keys}
            ).table
            == "a*"
        )
