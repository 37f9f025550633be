"""Rows that the relay converts itself are those that the server's SQL gives."""

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from typing import Any

import pytest

from bridge.core.model.numbering import with_numbers
from bridge.core.model.rows import JournalRow
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.stream.conversion import WalRowConverter
from bridge.journals.postgres.wal.stream.rows import WalRows
from bridge.journals.shared.rows.plain import PlainRows
from bridge.layouts import FixedTags, Layout, TagColumn
from tests.contracts.journal_subject import APP, NAME, WIDE, Reading, keys
from tests.journals.postgres.subject import PostgresSubject
from tests.journals.postgres.wal.test_schemas import table_of

_TOASTED = "(SELECT string_agg(md5(n::text), '') FROM generate_series(1, 3000) AS n)"
_LARGE = "repeat('x', 2000000)"
_TOO_LARGE = f"repeat('x', {WIDE.event.payload_bytes + 1})"
_TEXTS = ["''", "' '", r"""E'q"\\/\'\b\f\n\r\t\x01\x7f'""", "'é日😀\u2028'", "'NULL'", "'a,,b'"]
_JSON = ["'{}'", """'{"b": 1.50, "a": ["é\\n", 1e3], "_t": "T"}'""", "'null'", """'"a"'""", "'[1]'"]
_BYTES = ["''", r"'\x00ff275c'", f"{_TOASTED}::bytea"]

_Columns = dict[str, tuple[str, list[str], list[str]]]
"""Name → type, plain values starting with the usual one, and values that need the server."""

_KEY: _Columns = {
    "id": ("varchar", ["'p'", *_TEXTS], ["NULL", "repeat('é', 1025)", "'bridge-invalid-key:1'"]),
    "nr": ("bigint", ["#", "9223372036854775807"], ["NULL", "-1"]),
}
_LAYOUT = Layout("ev", ("id",), "nr", "body", TagColumn("tag"), timestamp="at")
_TIMES = ["'epoch'", "'1969-12-31 23:59:58.9999'", "'2024-02-29 01:02:03.1239+05:30'", "'0001-1-1'"]
_ODD_TIMES = [
    "NULL",
    "'infinity'",
    "'0044-03-15 BC'",
    "'0044-03-15 1:2:3.456789 BC'",
    "'10000-1-1'",
]
_CASES: dict[str, tuple[Layout | None, _Columns]] = {
    "text": (
        replace(_LAYOUT, tags=TagColumn("tag", "commas"), time_format="ms", typed_payload=True),
        {
            **_KEY,
            "body": ("text", [*_TEXTS, *_JSON, _TOASTED, _LARGE], ["NULL", _TOO_LARGE]),
            "tag": ("text", ["'a'", "NULL", *_TEXTS], ["repeat('x', 2000000)"]),
            "at": ("bigint", ["1", "-1"], ["NULL"]),
        },
    ),
    "headers": (
        replace(_LAYOUT, event_type="kind", headers=("uuid", "h", 'é"', "count")),
        {
            **_KEY,
            "body": ("jsonb", _JSON, ["NULL"]),
            "tag": ("varchar(99)", ["NULL", *_TEXTS], []),
            "at": ("timestamptz", _TIMES, _ODD_TIMES),
            "kind": ("text", ["NULL", *_TEXTS], []),
            "uuid": ("uuid", ["NULL", "gen_random_uuid()"], []),
            "h": ("text", ["NULL", *_TEXTS, _TOASTED], []),
            'é"': ("json", ["NULL", *_JSON], []),
            "count": ("smallint", ["NULL", "-7"], []),
        },
    ),
    **{
        f"headers beside {kind}": (
            replace(_LAYOUT, headers=("h", "count"), metadata="more"),
            {
                **_KEY,
                "body": ("text", ["''"], []),
                "tag": ("text", ["'a'"], []),
                "at": ("timestamp", ["'epoch'"], []),
                "h": ("text", ["'x'", "NULL", *_TEXTS], []),
                "count": ("smallint", ["1", "NULL"], []),
                "more": (
                    kind,
                    ["NULL", *_JSON[:3], """'{"z": {"b": 1e2, "a": 1, "a": 2}, "e": ""}'"""],
                    [*_JSON[3:], """'{"h": "other"}'""", *["'raw:{}{}'"] * (kind == "text")],
                ),
            },
        )
        for kind in ("jsonb", "json", "text")
    },
    "bytes": (
        replace(_LAYOUT, binary=True, tags=FixedTags(("a", 'é"')), metadata="more"),
        {
            **_KEY,
            "body": ("bytea", _BYTES, ["NULL"]),
            "at": ("timestamp", _TIMES, _ODD_TIMES),
            "more": ("text", ["NULL", *_JSON[:3], "''"], [*_JSON[3:], *_TEXTS[1:]]),
        },
    ),
    "joined": (
        replace(
            _LAYOUT, persistence_id=("tenant", "id"), tags=TagColumn("tag", prefixes=("tenant",))
        ),
        {
            **_KEY,
            "tenant": ("text", ["'t'", "'~/~1'", *_TEXTS], ["NULL", "repeat('x', 2047)"]),
            "body": ("text", ["''"], []),
            "tag": ("text", ["'a'", *_TEXTS], ["NULL"]),
            "at": ("timestamp", _TIMES, []),
        },
    ),
    "bridge": (
        None,
        {
            "persistence_id": ("", ["'p'", "'é\"'"], []),
            "sequence_nr": ("", ["#"], []),
            "payload": ("", _BYTES, []),
            "tags": ("", ["'{}'", "'{a,é}'"], ["""ARRAY['a b', '"', '\\']""", "ARRAY['NULL']"]),
            "timestamp_ms": ("", ["1"], []),
            "event_type": ("", ["'T'", *_TEXTS[1:]], []),
            "content_type": ("", ["DEFAULT", *_TEXTS[1:]], []),
            "metadata": ("", ["'{}'", """'{"a": "é\\n"}'"""], []),
        },
    ),
}


@pytest.fixture
def compared(monkeypatch: pytest.MonkeyPatch) -> list[bool]:
    """Compare each plain page with the server's events; list which rows were plain."""
    were_plain: list[bool] = []
    convert = WalRowConverter.rows

    def rows(converter: WalRowConverter, found: Any, first: int | None = None) -> Any:
        events = converter._converted_here(WalRows.of(found), None)
        were_plain.extend([events is not None] * len(found))
        if events is not None:
            assert (events, len(found)) == converter._converted_by_server(list(found))
            assert {type(row) for row in converter._converted_by_server(list(found))[0]} == {
                JournalRow
            }
            assert converter._converted_here(WalRows.of(found), 7) == with_numbers(events, 7)
        return convert(converter, found, first)

    monkeypatch.setattr(WalRowConverter, "rows", rows)
    return were_plain


@pytest.fixture
def subject(database_url: str) -> Iterator[PostgresSubject]:
    with closing(PostgresSubject(database_url, table_of(_LAYOUT), prepared=True)) as created:
        yield created


def _quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def _insert(subject: PostgresSubject, columns: _Columns, changes: list[dict[str, str]]) -> None:
    usual = {name: plain[0] for name, (_, plain, _) in columns.items()}
    [(count,)] = subject.run(f"SELECT count(*) FROM {subject.table.table}")
    rows = (
        f"({', '.join((usual | change).values())})".replace("#", str(number))
        for number, change in enumerate(changes, start=count + 1)
    )
    names = ", ".join(map(_quoted, columns))
    subject.run(f"INSERT INTO {subject.table.table} ({names}) VALUES {', '.join(rows)}")


@pytest.mark.parametrize("case", _CASES)
def test_awkward_values_give_the_servers_events(
    subject: PostgresSubject, compared: list[bool], case: str
) -> None:
    layout, columns = _CASES[case]
    if layout is None:
        subject.table = JournalTable("bridge", None, "public", "bridge_events", reader=(APP, NAME))
    else:
        subject.table = table_of(layout)
        types = (f"{_quoted(name)} {kind}" for name, (kind, _, _) in columns.items())
        subject.run(f"CREATE TABLE ev ({', '.join(types)})")
    subject.installer().install(None)
    together, singly = Reading(subject), Reading(subject, PageLimits(1, WIDE.max_bytes))
    plain = [{name: value} for name, (_, values, _) in columns.items() for value in values]
    odd = [{name: value} for name, (_, _, values) in columns.items() for value in values]

    _insert(subject, columns, plain)
    rows = together.poll()
    assert compared == [True] * len(plain)

    _insert(subject, columns, odd)
    rows += together.poll()
    compared.clear()
    assert singly.poll() == rows
    assert compared == [True] * len(plain) + [False] * len(odd)


def test_a_padded_type_needs_the_server(subject: PostgresSubject) -> None:
    subject.run("CREATE TABLE ev (id char(3), nr int, body text, tag text, at timestamp)")
    subject.installer().install(None)
    subject.run("INSERT INTO ev VALUES ('a', 1, '', 'a', 'epoch')")
    assert keys(Reading(subject).poll()) == [("a", 1)]


def test_plain_rows_of_the_backfill_are_left_out(subject: PostgresSubject) -> None:
    subject.run("CREATE TABLE ev (id text, nr int, body text, tag text, at timestamp)")
    add = "INSERT INTO ev SELECT 'é\"', generate_series(%s::int, %s), '', 'a', 'epoch'"
    subject.run(add, 2, 3)
    subject.installer().install(None)
    reading = Reading(subject)
    assert keys(reading.poll()) == [('é"', 2), ('é"', 3)]
    subject.run("DELETE FROM ev")
    subject.run(add, 1, 4)
    assert keys(reading.poll()) == [('é"', 1), ('é"', 4)]


def test_a_layout_without_a_time_gets_the_servers(
    subject: PostgresSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    subject.table = table_of(replace(_LAYOUT, timestamp=None))
    subject.run("CREATE TABLE ev (id text, nr int, body text, tag text)")
    subject.installer().install(None)
    subject.run("INSERT INTO ev VALUES ('p', 1, '', 'a')")
    [plain] = Reading(subject).poll()
    monkeypatch.setattr(PlainRows, "events", lambda *_: None)
    [evaluated] = Reading(subject).poll()
    assert 0 < plain.timestamp_ms <= evaluated.timestamp_ms
    assert plain._replace(timestamp_ms=0) == evaluated._replace(timestamp_ms=0)
