"""Rows that are split in memory equal those that are read value by value."""

import struct
from collections.abc import Iterator
from contextlib import closing

import pytest

from bridge.core.model.rows import JournalRow
from bridge.journals.mysql.binlog.events import rows as decoding
from bridge.journals.mysql.binlog.events.row_splitter import RowSplitter, SplitRows
from bridge.journals.mysql.binlog.events.table_map import ColumnKind, LoggedColumn
from bridge.journals.ports.journal import PageLimits
from tests.contracts.journal_subject import WIDE, Reading
from tests.journals.mysql.subject import ACTOR_TS_LOG, BRIDGE_LOG, MysqlSubject
from tests.journals.mysql.test_trigger import LooseDatabase
from tests.journals.outbox_trigger import odd_rows, reasons

_TEXTS = ("'a'", "''", r"""'q"\\\'\0\n'""", "'é日😀'")


@pytest.fixture
def loose(logged_url: str) -> Iterator[LooseDatabase]:
    with closing(LooseDatabase(logged_url)) as subject:
        subject.table = ACTOR_TS_LOG
        yield subject


def _read_both_ways(subject: MysqlSubject, monkeypatch: pytest.MonkeyPatch) -> list[JournalRow]:
    counts = []
    split = RowSplitter.split

    def counted(splitter: RowSplitter, data: bytes) -> SplitRows:
        found = split(splitter, data)
        counts.append(len(found.images))
        return found

    monkeypatch.setattr(RowSplitter, "split", counted)
    plain = Reading(subject).poll()
    assert sum(counts) == len(plain)
    assert Reading(subject, PageLimits(WIDE.max_rows, 1)).poll() == plain  # each read twice
    monkeypatch.setattr(decoding, "WHOLE_BYTES", 0)
    counts.clear()
    general = Reading(subject).poll()
    assert (plain, reasons(plain)) == (general, reasons(general))
    assert not counts
    return plain


def test_odd_values_of_actor_ts(loose: LooseDatabase, monkeypatch: pytest.MonkeyPatch) -> None:
    loose.loosen()
    loose.installer().install(None)
    ids, numbers, payloads, tags, times = loose.odd_values
    for values in odd_rows((ids, numbers, (*payloads, *_TEXTS), (*tags, *_TEXTS), times), 60):
        loose.insert(values)
    assert len(_read_both_ways(loose, monkeypatch)) == 60


def test_awkward_values_of_bridge(logged_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    with closing(MysqlSubject(logged_url, BRIDGE_LOG)) as subject:
        subject.installer().install(None)
        subject.run(
            "ALTER TABLE bridge_events ADD a DATETIME(3) DEFAULT '2024-01-01' FIRST,"
            " ADD b MEDIUMTEXT DEFAULT ('b') AFTER a, ADD c MEDIUMINT"
        )
        columns = {
            "persistence_id": ("'p'", "'é\"'"),
            "sequence_nr": ("#",),
            "payload": (*_TEXTS, "x'00ff'"),
            "tags": ("'[]'", """'["é"]'"""),
            "timestamp_ms": ("#", "-1"),
            "event_type": _TEXTS,
            "content_type": ("DEFAULT", *_TEXTS),
            "metadata": ("'{}'", """'{"a": "é"}'"""),
        }
        values = "), (".join(odd_rows(list(columns.values()), 60))
        subject.run(f"INSERT INTO bridge_events ({', '.join(columns)}) VALUES ({values})")
        assert len(_read_both_ways(subject, monkeypatch)) == 60


def test_a_truncated_row_is_refused() -> None:
    columns = [
        LoggedColumn("INTEGER", ColumnKind.INTEGER, 4),
        LoggedColumn("BLOB", ColumnKind.STRING, 3, has_length=True),
    ]
    splitter = RowSplitter(columns)
    number = struct.pack("<i", -7)
    row = b"\0" + number + b"\2\0\0ab"
    assert splitter.split(row + b"\3") == ([[number, None], [b"ab", None]], [row, b"\3"])
    for length in range(1, len(row)):
        with pytest.raises(ValueError, match="length does not match"):
            splitter.split(row[:length])
