"""Logged rows that the relay converts itself are those that the server's SQL gives."""

from contextlib import closing
from dataclasses import replace

import pytest

from bridge.core.model.limits import EventLimits
from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.binlog.events import rows as decoding
from bridge.journals.mysql.binlog.stream.conversion import RowEvaluator
from bridge.journals.mysql.db.table import MysqlTable, quoted
from bridge.layouts import LAYOUTS, FixedTags, Layout, TagColumn
from tests.contracts.journal_subject import APP, NAME, WIDE, Reading
from tests.journals.mysql.subject import ON_MARIADB, MysqlSubject

_TEXTS = ["''", "' '", r"""'q"\\/\'\0\b\n\r\t\Z'""", "'é日😀\u2028'", "'null'", "'a,,b'"]
_JSON = [
    "'{}'",
    r"""'{"b": 1.50, "a": ["é\\n", 1e3], "_t": "T"}'""",
    "'null'",
    """'"a"'""",
    "'[1]'",
]
_LIMITS = replace(WIDE, event=EventLimits(payload_bytes=2_000_000))
_TOO_LARGE = f"REPEAT('x', {_LIMITS.event.payload_bytes + 1})"
_UNSIGNED = ["9223372036854775808", "NULL"]
_TIMES = ["'1970-01-01 00:00:01'", "'2024-02-29 01:02:03.1239'"]
_ID = ("VARCHAR(3000)", ["'p'", *_TEXTS], ["NULL", "REPEAT('é', 1025)", "'bridge-invalid-key:1'"])
_LAYOUT = Layout("ev", ("id",), "nr", "body", TagColumn("tag"), timestamp="at")

_CASES = {  # a layout, and by column: type, plain values from the usual one on, and other values
    "outbox": (
        LAYOUTS["debezium-outbox"],
        {
            "ID": ("CHAR(36)", ["UUID()", "NULL", *_TEXTS], []),
            "aggregatetype": ("VARCHAR(255)", ["'order'", "NULL", *_TEXTS], []),
            "aggregateid": _ID,
            "type": ("VARCHAR(255)", ["'T'", "NULL", *_TEXTS], []),
            "payload": ("JSON", _JSON, ["NULL"]),
        },
    ),
    "text": (
        replace(_LAYOUT, tags=TagColumn("tag", "commas"), time_format="ms", typed_payload=True),
        {
            "id": ("INT", ["1", "-7"], ["NULL"]),
            "nr": ("BIGINT UNSIGNED", ["#", "9223372036854775807"], _UNSIGNED),
            "body": ("LONGTEXT", [*_TEXTS, *_JSON], ["NULL", _TOO_LARGE]),
            "tag": ("LONGTEXT", ["'a'", "NULL", *_TEXTS], ["REPEAT('x', 2000000)"]),
            "at": ("BIGINT UNSIGNED", ["1", "0"], _UNSIGNED),
        },
    ),
    "headers": (
        replace(_LAYOUT, event_type="kind", headers=("h", 'é"', "count", "price", "day")),
        {
            "id": _ID,
            "nr": ("INT", ["#"], ["-1"]),
            "body": ("TEXT CHARACTER SET latin1", ["'é'"], []),
            "tag": ("ENUM('a', 'ü')", ["'a'", "'ü'", "NULL"], []),
            "at": ("DATETIME(6)", [*_TIMES, "'1969-12-31 23:59:58.9999'"], ["NULL"]),
            "kind": ("SMALLINT", ["NULL", "3"], []),
            "h": ("TEXT", ["NULL", *_TEXTS], []),
            'é"': ("JSON", ["NULL", *_JSON], []),
            "count": ("MEDIUMINT ZEROFILL", ["NULL", "0", "7"], []),
            "price": ("DECIMAL(6, 2)", ["NULL", "-1.5"], []),
            "day": ("DATE", ["NULL", "'2024-01-02'"], []),
        },
    ),
    "bytes": (
        replace(_LAYOUT, binary=True, tags=FixedTags(("a", 'é"')), metadata="more"),
        {
            "id": _ID,
            "nr": ("INT", ["#"], []),
            "body": ("LONGBLOB", ["''", "x'00ff275c'"], ["NULL", _TOO_LARGE]),
            "at": ("TIMESTAMP(4) NULL", _TIMES, ["NULL"]),
            "more": ("TEXT", ["NULL", *_JSON[:3], "''"], [*_JSON[3:], *_TEXTS[1:4]]),
        },
    ),
}


@pytest.fixture
def compared(monkeypatch):
    """Compare each plain page with the server's events; list which rows were plain."""
    were_plain = []
    convert = RowEvaluator._converted_here

    def converted(evaluator, alike, first):
        events = convert(evaluator, alike, first)
        were_plain.extend([events is not None] * len(alike))
        if events is not None:
            by_server = evaluator._converted_by_server(alike, first)
            assert (events, set(map(type, by_server))) == (by_server, {JournalRow})
        return events

    monkeypatch.setattr(RowEvaluator, "_converted_here", converted)
    return were_plain


def _insert(subject, columns, changes, first):
    usual = {name: plain[0] for name, (_, plain, _) in columns.items()}
    rows = (
        f"({', '.join((usual | change).values())})".replace("#", str(number))
        for number, change in enumerate(changes, start=first)
    )
    subject.run(f"INSERT INTO {subject.table.table} VALUES {', '.join(rows)}")


def _check(url, layout, columns, compared, monkeypatch):
    table = MysqlTable("custom", None, layout.table, (APP, NAME), layout)
    with closing(MysqlSubject(url, table)) as subject:
        types = ", ".join(f"{quoted(name)} {kind}" for name, (kind, _, _) in columns.items())
        subject.run(f"CREATE TABLE {layout.table} ({types}) CHARACTER SET utf8mb4")
        subject.installer().install(None)
        together = Reading(subject, _LIMITS)
        singly = Reading(subject, replace(_LIMITS, max_rows=1))
        plain = [{name: value} for name, (_, values, _) in columns.items() for value in values]
        odd = [{name: value} for name, (_, _, values) in columns.items() for value in values]

        _insert(subject, columns, plain, 1)
        rows = together.poll()
        assert compared == [True] * len(plain)

        _insert(subject, columns, odd, 1 + len(plain))
        rows += together.poll()
        compared.clear()
        monkeypatch.setattr(decoding, "WHOLE_BYTES", 0)  # the other reads value by value
        assert singly.poll() == rows
        assert compared == [True] * len(plain) + [False] * len(odd)


@pytest.mark.parametrize("case", _CASES)
def test_awkward_values_give_the_servers_events(logged_url, compared, monkeypatch, case):
    _check(logged_url, *_CASES[case], compared, monkeypatch)


@ON_MARIADB
def test_uuids_and_surrogates_give_the_servers_events(logged_url, compared, monkeypatch):
    layout, columns = _CASES["outbox"]
    surrogate = "CONVERT(x'eda080' USING utf8mb4)"
    columns = {name: (kind, plain[:1], [surrogate]) for name, (kind, plain, _) in columns.items()}
    columns["ID"] = ("UUID", ["UUID()", "NULL"], [])
    columns["payload"] = ("TEXT", ["'{}'"], [surrogate])
    _check(logged_url, layout, columns, compared, monkeypatch)
