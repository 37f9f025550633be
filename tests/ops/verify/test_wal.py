"""How the cursor classifies each row of a journal that is read from the write-ahead log."""

import psycopg

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition, Position, WalPosition
from bridge.journals.ports.verify import RowState
from bridge.journals.postgres.db.durability import lsn
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.verify import PostgresWalSource
from tests.ops.verify.shop import Shop
from tests.ops.verify.test_positions import cursor, states

E, P, B = RowState.EXPECTED, RowState.PENDING, RowState.BEFORE_START
BEGINNING = BackfillPosition(by_entity=False)


def _here(shop: Shop) -> WalPosition:
    with psycopg.connect(shop.url) as conn:
        row = conn.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()
    assert row is not None
    return WalPosition(lsn(row[0]))


def test_rows_are_classified_by_the_wal_after_the_cursor(foreign_shop: Shop) -> None:
    shop = foreign_shop
    shop.configure({"layout": "actor-ts", "ordering": "wal"})
    shop.append("a", 1, 2)
    shop.init()
    begun = _here(shop)
    shop.append("b", 1, 1)
    published = _here(shop)
    shop.append("b", 2, 3)
    table = JournalTable("actor-ts", None, "public", "events", reader=(shop.app, "orders"))

    def found(position: Position, origin: Position = BEGINNING) -> list[int]:
        return states(PostgresWalSource(shop.url, table, cursor(position, origin)))

    assert found(BEGINNING) == [P, P, P, P, P]
    assert found(BEGINNING.after_row((1700000000001, "a", 1))) == [E, P, P, P, P]
    assert found(published) == [E, E, E, P, P]
    assert found(published, begun) == [B, B, E, P, P]
    at: Cursor = cursor(published, BEGINNING)
    source = PostgresWalSource(shop.url, table, at)
    assert sorted(row.sequence_nr for row in source.rows_since(at)) == [2, 3]
    assert sorted(row.sequence_nr for row in source.rows_since(None)) == [1, 1, 2, 2, 3]
    source.close()
