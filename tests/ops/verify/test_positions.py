"""How the cursor's position classifies each row, on both databases."""

import sqlite3
from contextlib import closing
from dataclasses import replace
from importlib.resources import files
from pathlib import Path

import psycopg
import pytest

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.pg_snapshot import GENESIS, PgSnapshot
from bridge.core.model.positions import (
    BackfillPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WindowPosition,
)
from bridge.errors import OperatorError, SetupError
from bridge.journals.ports.verify import RowState, VerifySource
from bridge.journals.postgres.db.table import Install, JournalTable
from bridge.journals.postgres.polling.verify import PostgresSource
from bridge.journals.sqlite.polling.verify import SqliteSource
from tests.journals.sqlite.subject import ACTOR_TS, BRIDGE
from tests.ops.verify.shop import Shop
from tests.waiting import wait_until

E, P, B = RowState.EXPECTED, RowState.PENDING, RowState.BEFORE_START


def cursor(position: Position, origin: Position | None = None) -> Cursor:
    identity = JournalIdentity("system", 1, None)
    return Cursor("app", "j", 0, 1, "me", identity, origin or position, position, (), 0, 1)


def states(source: VerifySource) -> list[int]:
    found = sorted(source.rows())
    source.close()
    return [row.state for row in found]


def assert_narrowed(source: VerifySource, at: Cursor | None) -> None:
    """Assert that partial queries return a subset of all rows; `at` is the source's cursor."""
    rows = sorted(source.rows())
    assert sorted(source.rows_since(at)) == [row for row in rows if row.state == P]
    assert sorted(source.rows_since(None)) == rows
    assert set(source.entities()) == {row.persistence_id for row in rows}
    some = [b"a", b"c", b"absent", b"\xff", b"\0"]
    assert sorted(source.rows_of(some)) == [row for row in rows if row.persistence_id in some]
    source.close()


@pytest.mark.parametrize(
    ("after", "expected"), [(None, [E, P, P, P]), (1, [E, E, P, P]), (2, [E, E, E, P])]
)
def test_a_window_in_progress_is_published_up_to_its_sort_key(
    shop: Shop, after: int | None, expected: list[RowState]
) -> None:
    shop.append("a", 1, 1)
    old = snapshot(shop)
    shop.append("a", 2, 3)
    new = snapshot(shop)
    shop.append("a", 4, 4)
    with psycopg.connect(shop.url) as conn:
        places = conn.execute("SELECT ordering FROM bridge_events ORDER BY ordering").fetchall()
    place = None if after is None else (places[after][0], "a", after + 1)
    table = JournalTable("bridge", None, "public", "bridge_events")
    at = cursor(WindowPosition(old, new, place), WindowPosition(GENESIS))
    assert states(PostgresSource(shop.url, table, at)) == expected
    assert_narrowed(PostgresSource(shop.url, table, at), at)


def test_rows_are_classified_by_their_ids(shop: Shop) -> None:
    shop.append("a", 1, 5)
    table = JournalTable("bridge", None, "public", "bridge_events", by_id=True)
    at = cursor(GapsPosition(4, IdRanges(((2, 2),)), IdRanges(((3, 3),))), GapsPosition(1))
    assert states(PostgresSource(shop.url, table, at)) == [B, P, P, E, P]
    assert_narrowed(PostgresSource(shop.url, table, at), at)
    with pytest.raises(OperatorError, match="snapshot"):
        PostgresSource(shop.url, table, cursor(WindowPosition(GENESIS)))


@pytest.mark.parametrize("install", ["outbox", "columns"])
@pytest.mark.parametrize("by_entity", [False, True])
def test_the_backfill_is_published_up_to_its_sort_key(
    foreign_shop: Shop, install: str, by_entity: bool
) -> None:
    foreign_shop.configure({"layout": "actor-ts", "install": install})
    foreign_shop.append("a", 1, 2)
    foreign_shop.append("b", 1, 1)  # as old as a/1
    foreign_shop.init()
    foreign_shop.append("c", 1, 1)
    place = ("a", 2) if by_entity else (1700000000001, "b", 1)
    table = JournalTable("actor-ts", install, "public", "events")  # type: ignore[arg-type]
    at = cursor(BackfillPosition(by_entity, place))
    source = PostgresSource(foreign_shop.url, table, at)
    assert states(source) == ([E, E, P, P] if by_entity else [E, P, E, P])
    assert_narrowed(PostgresSource(foreign_shop.url, table, at), at)
    later = cursor(WindowPosition(snapshot(foreign_shop)))
    assert_narrowed(PostgresSource(foreign_shop.url, table, later), later)


@pytest.mark.servers
@pytest.mark.parametrize("install", [None, "outbox", "columns"])
def test_new_rows_are_found_by_an_index(
    request: pytest.FixtureRequest, install: Install | None
) -> None:
    shop: Shop = request.getfixturevalue("foreign_shop" if install else "shop")
    if install:
        shop.configure({"layout": "actor-ts", "install": install})
        shop.init()
    shop.append("a", 1, 500)
    at = cursor(WindowPosition(snapshot(shop)))
    shop.append("a", 501, 502)
    database = psycopg.conninfo.conninfo_to_dict(shop.url)["dbname"]
    shop.sql(f'ALTER DATABASE "{database}" SET enable_seqscan = off')  # the tables are small
    name = "events" if install else "bridge_events"
    table = JournalTable("actor-ts" if install else "bridge", install, "public", name)
    source = PostgresSource(shop.url, table, at)
    assert sorted(row.sequence_nr for row in source.rows_since(at)) == [501, 502]
    source.close()

    def read() -> object:
        with psycopg.connect(shop.url) as conn:
            return conn.execute(
                "SELECT idx_tup_read FROM pg_stat_user_indexes"
                " WHERE indexrelname LIKE 'bridge%position' AND idx_scan > 0"
            ).fetchall()

    scans = 2 if install == "outbox" else 1  # the first finds the entities whose rows are hashed
    assert wait_until(read, 30, "the server's count") == [(2 * scans,)]


def test_a_cursor_of_another_ordering_is_refused(shop: Shop) -> None:
    table = JournalTable("bridge", None, "public", "bridge_events")
    with pytest.raises(OperatorError, match="sequence"):
        PostgresSource(shop.url, table, cursor(SequencePosition(1)))


def snapshot(shop: Shop) -> PgSnapshot:
    with psycopg.connect(shop.url) as conn:
        row = conn.execute("SELECT pg_current_snapshot()::text").fetchone()
    assert row is not None
    return PgSnapshot.parse(row[0])


@pytest.fixture
def lite(tmp_path: Path) -> Path:
    """A file with both layouts: backfill a/1 and a/2, relayed rows b/1 and c/1, c/1 deleted."""
    file = tmp_path / "journal ?#.db"
    ddl = files("bridge").joinpath("journals/sqlite/sql/bridge.sql").read_text(encoding="utf-8")
    db = sqlite3.connect(file)
    db.executescript(
        ddl
        + """
        INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, tags,
                                   timestamp_ms)
        VALUES ('a', 1, 't', '{}', '["x,y", "é"]', 1), ('a', 2, 't', '{}', '[]', 1);
        CREATE TABLE events (persistence_id TEXT, sequence_nr INTEGER, payload TEXT, tags TEXT,
                             timestamp INTEGER, PRIMARY KEY (persistence_id, sequence_nr));
        CREATE TABLE events_meta (persistence_id TEXT PRIMARY KEY, deleted_to INTEGER);
        CREATE TABLE bridge_outbox (persistence_id TEXT, sequence_nr INTEGER, payload TEXT,
                                    tags TEXT, timestamp INTEGER,
                                    ordering INTEGER PRIMARY KEY AUTOINCREMENT,
                                    UNIQUE (persistence_id, sequence_nr));
        CREATE TABLE bridge_purged (persistence_id TEXT, first_nr INTEGER, last_nr INTEGER);
        INSERT INTO events VALUES ('a', 1, '', 'x,,y', 1), ('a', 2, '', NULL, 2);
        INSERT INTO events VALUES ('b', 1, '', '', 1);
        INSERT INTO bridge_outbox VALUES ('b', 1, '', '', 1, 1), ('c', 1, '', 'x', 1, 2);
        INSERT INTO events_meta VALUES ('c', 1);
        """
    )
    db.close()
    return file


def test_sqlite_rows_of_our_own_layout(lite: Path) -> None:
    source = SqliteSource(lite, BRIDGE, cursor(SequencePosition(1), SequencePosition(0)))
    rows = sorted(source.rows())
    assert rows == [(b"a", 1, ("x,y", "é"), E, False), (b"a", 2, (), P, False)]
    assert list(source.kept_from([b"a", b"z"])) == [(b"a", 1)]
    source.close()


@pytest.mark.parametrize(
    ("at", "expected"),
    [
        (None, [P, P, P, P]),
        (cursor(BackfillPosition(False)), [P, P, P, P]),
        (cursor(BackfillPosition(False, (1, "a", 1))), [E, P, P, P]),
        (cursor(BackfillPosition(True, ("a", 2))), [E, E, P, P]),
        (cursor(SequencePosition(1), BackfillPosition(False)), [E, E, E, P]),
        (cursor(SequencePosition(2), SequencePosition(1)), [B, B, B, E]),
    ],
)
def test_sqlite_rows_of_an_outbox(lite: Path, at: Cursor | None, expected: list[RowState]) -> None:
    assert states(SqliteSource(lite, ACTOR_TS, at)) == expected
    assert_narrowed(SqliteSource(lite, ACTOR_TS, at), at)


def test_sqlite_detects_deleted_rows_and_the_lowest_retained_number(lite: Path) -> None:
    source = SqliteSource(lite, ACTOR_TS, None)
    assert {(r.persistence_id, r.gone) for r in source.rows()} == {
        (b"a", False),
        (b"b", False),
        (b"c", True),
    }
    assert dict(source.kept_from([b"a", b"b", b"c", b"\xff"])) == {b"a": 1, b"b": 1, b"c": 2}
    source.close()


def test_a_missing_sqlite_table_is_a_setup_error(lite: Path) -> None:
    source = SqliteSource(lite, replace(ACTOR_TS, table="absent"), None)
    with closing(source), pytest.raises(SetupError, match="no such table"):
        list(source.rows())
