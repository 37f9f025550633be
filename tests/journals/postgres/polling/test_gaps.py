"""Gaps on PostgreSQL: which ids are waited for, and which expire."""

from collections.abc import Iterator
from itertools import count

import psycopg
import pytest

from bridge.core.gaps import MANY_MISSING
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import GapsPosition
from bridge.core.model.rows import Page, RowKey
from bridge.errors import OperatorError, SetupError
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.polling.gaps import PostgresGaps
from bridge.journals.postgres.setup.installer import PostgresInstaller
from bridge.journals.shared.factories import SqlTarget

TABLE = JournalTable("bridge", None, "public", "bridge_events", by_id=True)
LIMITS = PageLimits(1_000, 8_388_608)
SEQUENCE = "bridge_events_ordering_seq"

Writer = psycopg.Connection[tuple[object, ...]]


class Shop:
    """A journal, its writers, and a reader whose clock advances one second each time it is read."""

    def __init__(self, url: str) -> None:
        self.url = url
        self._open: list[Writer] = []
        PostgresInstaller(SqlTarget(("shop", "orders"), url, TABLE)).install(None)
        self.journal = self.reader()
        self.position = GapsPosition(0)

    def reader(self, start: str = "beginning") -> GapsJournal:
        database = PostgresGaps(
            SqlTarget(("shop", "orders"), self.url, TABLE), ReaderOptions(LIMITS)
        )
        return GapsJournal(database, LIMITS, start, clock_ms=count(0.0, 1_000.0).__next__)

    def writer(self) -> Writer:
        self._open.append(psycopg.connect(self.url, autocommit=True))
        return self._open[-1]

    def run(self, statement: str) -> None:
        self.writer().execute(statement.encode())

    def attach(self) -> None:
        attached = self.journal.attach(None)
        assert isinstance(attached.position, GapsPosition)
        self.position, self.identity = attached.position, attached.identity

    def renew(self) -> None:
        self.identity = self.journal.renew_witness(self.identity)

    def read(self) -> Page:
        page = self.journal.read(self.position, settle=False)
        assert isinstance(page.end, GapsPosition)
        self.position = page.end
        return page

    def numbers(self, reads: int = 1) -> list[int]:
        return [row.sequence_nr for _ in range(reads) for row in self.read().rows]

    def close(self) -> None:
        self.journal.close()
        for writer in self._open:
            writer.close()


@pytest.fixture
def shop(database_url: str) -> Iterator[Shop]:
    shop = Shop(database_url)
    shop.attach()
    yield shop
    shop.close()


def insert(writer: Writer, *numbers: int, ordering: int | None = None) -> None:
    """Insert events of one entity."""
    names = "" if ordering is None else ", ordering"
    value = "" if ordering is None else f", {ordering}"
    writer.execute(
        f"INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, timestamp_ms"
        f"{names}) SELECT 'p', nr, 'Done', '', 0{value} FROM unnest(%s::bigint[]) AS nr".encode(),
        [list(numbers)],
    )


def test_an_id_is_waited_for_only_while_a_transaction_may_hold_it(shop: Shop) -> None:
    bystander, holder, other = shop.writer(), shop.writer(), shop.writer()
    bystander.execute("BEGIN")
    bystander.execute("SELECT pg_current_xact_id(), count(*) FROM bridge_events")
    holder.execute("BEGIN")
    holder.execute("SAVEPOINT s")
    insert(holder, 1)
    insert(other, 3)
    assert shop.numbers(reads=5) == [3]
    assert shop.position.missing.ranges == ((1, 1),)
    holder.execute("ROLLBACK TO SAVEPOINT s")
    assert shop.numbers(reads=5) == []
    assert shop.position.missing.size == 1
    insert(holder, 4)
    holder.execute("PREPARE TRANSACTION 'held'")
    insert(other, 5)
    assert shop.numbers(reads=5) == [5]
    assert [id_ in shop.position.missing for id_ in (1, 2, 3, 4)] == [True, False, True, False]
    other.execute("COMMIT PREPARED 'held'")
    assert shop.numbers(reads=5) == [4]
    assert not shop.position.missing, "it was rolled back, whatever the bystander does"


def test_steps_of_fifty_and_a_high_first_id_use_no_gap_capacity_despite_an_open_writer(
    shop: Shop,
) -> None:
    shop.run(f"ALTER SEQUENCE {SEQUENCE} RESTART 30000000 INCREMENT BY 50")
    holder, writer = shop.writer(), shop.writer()
    holder.execute("BEGIN")
    insert(holder, 1)
    insert(writer, *range(2, 3_002))
    assert shop.numbers(reads=10) == list(range(2, 3_002))
    assert len(shop.position.missing.ranges) < 1_100
    assert 30_000_000 in shop.position.missing
    holder.execute("COMMIT")
    assert shop.numbers(reads=5) == [1]
    assert not shop.position.missing


def test_a_thousand_rollbacks_stall_nothing(shop: Shop) -> None:
    writer = shop.writer()
    for nr in range(1, 1_001):
        writer.execute("BEGIN")
        insert(writer, nr)
        writer.execute("ROLLBACK")
    insert(writer, 1, 2)
    writer.execute("BEGIN")
    insert(writer, 3)
    writer.execute("ROLLBACK")
    assert shop.numbers(reads=5) == [1, 2]
    assert shop.position == GapsPosition(1_002, retired=shop.position.retired)
    assert shop.position.retired.ranges == ((1, 1_000),)


def test_a_row_whose_id_expired_is_marked_late(shop: Shop) -> None:
    writer = shop.writer()
    writer.execute(f"SELECT nextval('{SEQUENCE}')".encode())  # taken now, used later
    insert(writer, 2)
    assert shop.numbers(reads=5) == [2]
    assert not shop.position.missing
    insert(writer, 1, ordering=1)
    pages = [shop.read() for _ in range(20)]
    assert [key for page in pages for key in page.late] == [RowKey("p", 1)]
    assert not shop.position.retired


def test_ids_are_kept_when_sessions_preallocate_them(shop: Shop) -> None:
    shop.run(f"ALTER SEQUENCE {SEQUENCE} CACHE 100")
    first, second = shop.writer(), shop.writer()
    insert(first, 1)
    insert(second, 2)
    assert shop.numbers(reads=9) == [1, 2]
    assert shop.position.missing.ranges == ((2, 100),)
    insert(first, 3)
    assert shop.numbers() == [3]
    with pytest.raises(SetupError, match="CACHE 100"):
        shop.attach()


def test_ids_are_kept_when_applications_assign_them(shop: Shop) -> None:
    shop.run(f"ALTER SEQUENCE {SEQUENCE} INCREMENT BY 50")
    writer = shop.writer()
    for nr, ordering in enumerate((1, 2, 51, 52, 53), start=1):
        insert(writer, nr, ordering=ordering)
    assert shop.numbers(reads=9) == [1, 2, 3, 4, 5]
    assert shop.position.missing.ranges == ((3, 50),)
    insert(writer, 6, ordering=3)
    assert shop.numbers() == [6]
    [found] = PostgresInstaller(SqlTarget(("shop", "orders"), shop.url, TABLE)).inspect().warnings
    assert "hi/lo" in found.hint


def test_the_rest_of_many_blocks_of_ids_is_kept_too(shop: Shop) -> None:
    """Each range ends before a step of the sequence, as if the ids in between were unused."""
    shop.run(f"ALTER SEQUENCE {SEQUENCE} INCREMENT BY 50")
    writer = shop.writer()
    ids = [50 * block + low for block in range(MANY_MISSING + 2) for low in (1, 2)]
    writer.execute(
        b"INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, "
        b"timestamp_ms, ordering) SELECT 'p', nr, 'Done', '', 0, id "
        b"FROM unnest(%s::bigint[]) WITH ORDINALITY AS given (id, nr)",
        [ids],
    )
    assert len(shop.numbers(reads=9)) == len(ids)
    assert len(shop.position.missing.ranges) == MANY_MISSING + 1
    insert(writer, len(ids) + 1, ordering=3)
    assert shop.numbers() == [len(ids) + 1]


@pytest.mark.parametrize("analysed", [False, True])
def test_a_poll_never_scans_the_table(shop: Shop, analysed: bool) -> None:
    writer = shop.writer()
    insert(writer, *range(1, 20_001))
    if analysed:
        writer.execute("ANALYZE bridge_events")
    missing = IdRanges(((1, 1), (500, 600), (9_000, 9_000)))
    query = ReadQueries(TABLE, LIMITS).by_id(20_000, missing, LIMITS.max_rows)
    plan = writer.execute(f"EXPLAIN {query.text} LIMIT 1000".encode(), query.params).fetchall()
    assert "bridge_events_ordering" in str(plan)
    assert "Seq Scan" not in str(plan)


def test_ids_that_would_not_be_read_are_refused(shop: Shop) -> None:
    writer = shop.writer()
    insert(writer, 1, ordering=0)
    with pytest.raises(SetupError, match="ids below 1"):
        shop.attach()
    with pytest.raises(psycopg.errors.UniqueViolation):
        insert(writer, 2, ordering=0)


def test_restarted_ids_stop_the_relay(shop: Shop) -> None:
    insert(shop.writer(), 1, 2, 3)
    assert shop.numbers() == [1, 2, 3]
    shop.run("TRUNCATE bridge_events RESTART IDENTITY")
    shop.run(f"ALTER SEQUENCE {SEQUENCE} RESTART")
    with pytest.raises(OperatorError, match="go up to 0, but the cursor is after id 3"):
        shop.numbers(reads=20)


def test_a_sequence_reset_below_existing_rows_stops_the_relay(shop: Shop) -> None:
    insert(shop.writer(), 1, 2, 3, 4, 5)
    assert shop.numbers() == [1, 2, 3, 4, 5]
    shop.renew()
    shop.run("DELETE FROM bridge_events WHERE ordering < 5")
    shop.run(f"SELECT setval('{SEQUENCE}', 1)")
    insert(shop.writer(), 6, 7)
    with pytest.raises(OperatorError, match="ids continue after 3, but had reached 5"):
        shop.numbers(reads=20)


def test_start_now_waits_for_open_writers(shop: Shop) -> None:
    holder, writer = shop.writer(), shop.writer()
    insert(writer, 1)
    holder.execute("BEGIN")
    insert(holder, 2)
    insert(writer, 3)
    shop.journal.close()
    shop.journal = shop.reader(start="now")
    shop.attach()
    holder.execute("COMMIT")
    insert(writer, 4)
    assert shop.numbers() == [2, 4]
