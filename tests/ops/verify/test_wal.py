"""How the cursor classifies each row of a journal that is read from the write-ahead log."""

from collections.abc import Callable
from typing import Any

import psycopg
import pytest

from bridge.config import load_config
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition, Position, WalPosition
from bridge.errors import OperatorError
from bridge.journals.ports.verify import RowState
from bridge.journals.postgres.db.durability import lsn
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.wal.verify import PostgresWalSource
from bridge.ops.verify import incremental
from bridge.ops.verify.watch import VerifyWatcher
from bridge.reconcile.verification import run
from bridge.reconcile.verification.report import FindingKind
from tests.ops.verify.shop import Shop, ours
from tests.ops.verify.test_positions import cursor, states

E, P, B = RowState.EXPECTED, RowState.PENDING, RowState.BEFORE_START
BEGINNING = BackfillPosition(by_entity=False)

ADVANCE = (
    "SELECT pg_replication_slot_advance(slot_name, '0/0'::pg_lsn + {}) FROM pg_replication_slots "
    "WHERE database = current_database() AND NOT temporary"
)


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


def _while_reading_topics(
    monkeypatch: pytest.MonkeyPatch, module: Any, action: Callable[[], None]
) -> None:
    original, actions = module.read_journal_records, [action]

    def preceded(*arguments: Any, **options: Any) -> Any:
        if actions:
            actions.pop()()
        return original(*arguments, **options)

    monkeypatch.setattr(module, "read_journal_records", preceded)


@pytest.fixture
def logged(foreign_shop: Shop) -> Shop:
    foreign_shop.configure({"layout": "bridge", "ordering": "wal"})
    foreign_shop.init()
    foreign_shop.append("a", 1, 2)
    foreign_shop.relay()
    return foreign_shop


def _overtake(shop: Shop) -> None:
    """Publish more, also to a new topic, and release its WAL as a relay in a hurry does."""
    shop.append("a", 3, 3, ["red", "blue"])
    published = _here(shop)
    shop.relay()
    shop.sql(ADVANCE.format(published.lsn))
    shop.append("a", 4, 4)


def test_verify_goes_on_if_the_slot_passes_its_cursor(
    logged: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    logged.produce(b"a", ours("a", 2))
    _while_reading_topics(monkeypatch, run, lambda: _overtake(logged))
    report = run.verify(load_config(logged.file, {}), "orders")
    found = {kind: count for kind in FindingKind if (count := report.count(kind))}
    assert found == {FindingKind.DUPLICATED: 1, FindingKind.NOT_PUBLISHED_YET: 1}
    assert (report.records, report.compared) == (5, 4)
    logged.sql(ADVANCE.format(_here(logged).lsn))  # no relay has released this
    with pytest.raises(OperatorError, match="advanced by another client"):
        run.verify(load_config(logged.file, {}), "orders")


def test_a_round_goes_on_if_the_slot_passes_its_cursor(
    logged: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    with VerifyWatcher(load_config(logged.file, {}), "orders", 0) as rounds:
        rounds.round()
        _while_reading_topics(monkeypatch, incremental, lambda: _overtake(logged))
        reports = [rounds.round().report]
        logged.relay()
        reports.append(rounds.round().report)
    # Without the WAL since the previous round, the entity's whole history is compared as well.
    assert [one.records for one in reports] == [2 + 4, 1]
    assert not any(one.count(kind) for one in reports for kind in FindingKind if kind.is_difference)
