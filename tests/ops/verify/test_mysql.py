"""A MariaDB or MySQL journal as `bridge verify` sees it."""

from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager

import pytest

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import BackfillPosition, GapsPosition, Position, SequencePosition
from bridge.errors import OperatorError
from bridge.journals.mysql.polling import verify as mysql
from bridge.journals.mysql.polling.verify import MysqlSource
from bridge.journals.ports.verify import RowState, SourceRow
from bridge.journals.shared.verify.digests import record_content
from tests.journals.mysql.subject import ACTOR_TS, BRIDGE, MysqlSubject

EXPECTED, PENDING, BEFORE_START = RowState.EXPECTED, RowState.PENDING, RowState.BEFORE_START


@pytest.fixture(autouse=True, params=[1, 2, 1_000])
def _blocks_of_any_size(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mysql, "BLOCK_ROWS", request.param)


@pytest.fixture
def foreign(mysql_url: str) -> MysqlSubject:
    """Two backfill events whose ids the key's collation equates; one later event is deleted."""
    journal = MysqlSubject(mysql_url, ACTOR_TS)
    journal.commit(("Old", 1), ("old", 2), timestamp_ms=5)
    journal.installer().install(None)
    journal.commit(("new", 1), ("new", 2), ("z", 7))
    journal.run("DELETE FROM events WHERE persistence_id = 'new' AND sequence_nr = 1")
    return journal


def _cursor(position: Position, origin: Position | None = None) -> Cursor:
    identity = JournalIdentity("s", 1, "w")
    return Cursor("a", "j", 0, 1, "o", identity, origin or position, position, (), 0, 0)


@contextmanager
def _source(journal: MysqlSubject, cursor: Cursor | None = None) -> Iterator[MysqlSource]:
    source = MysqlSource(journal.url, journal.table, cursor)
    try:
        yield source
    finally:
        source.close()


def _keys(rows: Iterable[SourceRow]) -> list[tuple[str, int]]:
    return sorted((row.persistence_id.decode(), row.sequence_nr) for row in rows)


def test_every_event_is_there_once_also_one_that_only_the_outbox_holds(
    foreign: MysqlSubject,
) -> None:
    with _source(foreign) as source:
        rows = list(source.rows())
        assert _keys(rows) == [("Old", 1), ("new", 1), ("new", 2), ("old", 2), ("z", 7)]
        assert _keys(row for row in rows if row.gone) == [("new", 1)]
        assert {row.state for row in rows} == {PENDING}
        assert set(source.entities()) == {b"Old", b"old", b"new", b"z"}


def test_selected_entities_are_distinguished_byte_by_byte(foreign: MysqlSubject) -> None:
    with _source(foreign) as source:
        assert _keys(source.rows_of([b"old", b"new", b"nobody", b"\xff"])) == [
            ("new", 1),
            ("new", 2),
            ("old", 2),
        ]
        assert dict(source.kept_from([b"old", b"new", b"nobody"])) == {b"old": 2, b"new": 2}
        assert (list(source.rows_of([])), list(source.kept_from([]))) == ([], [])


def test_a_page_may_end_between_two_rows_with_one_key(foreign: MysqlSubject) -> None:
    foreign.run("ALTER TABLE events DROP PRIMARY KEY")
    foreign.run("INSERT INTO events SELECT * FROM events WHERE sequence_nr = 2")
    with _source(foreign) as source:
        assert [key for key in _keys(source.rows()) if key[1] == 2] == [
            *[("new", 2)] * 2,
            *[("old", 2)] * 2,
        ]


def test_new_rows_have_the_content_of_the_table(foreign: MysqlSubject) -> None:
    foreign.run("UPDATE events SET payload = 'redacted'")
    cursor = _cursor(GapsPosition(0))
    with closing(MysqlSource(foreign.url, foreign.table, cursor, 100)) as source:
        found = {row.content[0] for row in source.rows_since(cursor) if row.content}
    assert found == {record_content(b"redacted", {})[0]}


def test_two_scans_can_run_side_by_side(foreign: MysqlSubject) -> None:
    with _source(foreign) as source:
        pairs = list(zip(source.rows(), source.rows(), strict=True))
        assert len(pairs) == 5
        assert all(one == other for one, other in pairs)


@pytest.mark.parametrize(
    ("position", "origin", "expected"),
    [
        (GapsPosition(3, IdRanges(((2, 2),))), BackfillPosition(by_entity=True), "Old old new1 z"),
        (GapsPosition(1), GapsPosition(0), "new1"),
        (BackfillPosition(by_entity=True, after=("Old", 1)), None, "Old"),
        (BackfillPosition(by_entity=False, after=(5, "old", 2)), None, "Old old"),
    ],
)
def test_the_cursor_determines_which_rows_are_published(
    foreign: MysqlSubject, position: Position, origin: Position | None, expected: str
) -> None:
    names = {("Old", 1): "Old", ("old", 2): "old", ("new", 1): "new1", ("z", 7): "z"}
    cursor = _cursor(position, origin)
    with _source(foreign, cursor) as source:
        rows = list(source.rows())
        found = _keys(row for row in rows if row.state == EXPECTED)
        assert " ".join(names[key] for key in sorted(found, key=list(names).index)) == expected
        pending = _keys(row for row in rows if row.state == PENDING)
        assert _keys(source.rows_since(cursor)) == pending


def test_layout_bridge_has_no_backfill(mysql_url: str) -> None:
    journal = MysqlSubject(mysql_url, BRIDGE)
    journal.installer().install(None)
    journal.commit(("a", 1), ("a", 2), ("b", 1))
    with _source(journal, _cursor(GapsPosition(2), GapsPosition(1))) as source:
        assert [row.state for row in source.rows()] == [BEFORE_START, EXPECTED, PENDING]
        assert _keys(source.rows_of([b"a"])) == [("a", 1), ("a", 2)]
        assert dict(source.kept_from([b"a", b"c"])) == {b"a": 1}
    with pytest.raises(OperatorError, match="ordering"):
        MysqlSource(journal.url, journal.table, _cursor(SequencePosition(1)))
