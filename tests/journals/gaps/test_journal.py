"""The gaps reader at its limits, on an in-memory database."""

from itertools import count

import pytest

from bridge.core import gaps
from bridge.core.model.positions import GapsPosition, Position
from bridge.core.model.rows import Page, RowKey
from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.ports.journal import PageLimits
from bridge.relay.shard.bounded_journal import BoundedJournal
from tests.doubles.journals.database import MemoryDatabase, MemoryTransaction
from tests.doubles.journals.gaps import MemoryGaps

LIMITS = PageLimits(10, 1_000)


@pytest.fixture
def database() -> MemoryDatabase:
    return MemoryDatabase()


def _journal(database: MemoryDatabase) -> GapsJournal:
    """Return a reader whose clock advances one second each time it is read."""
    clock = count(0.0, 1_000.0).__next__
    return GapsJournal(MemoryGaps("shop", "orders", database), LIMITS, clock_ms=clock)


def _append(database: MemoryDatabase, pid: str, nr: int) -> MemoryTransaction:
    writing = database.begin()
    writing.append(pid, nr)
    return writing


def test_at_the_limit_it_waits_until_a_gap_is_filled_or_expires(
    database: MemoryDatabase, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gaps, "MAX_MISSING", 2)
    journal, held = _journal(database), []
    for nr in range(1, 5):
        held.append(_append(database, "slow", nr))
        _append(database, "quick", nr).commit()
    position: Position = journal.attach(None).position

    def read() -> tuple[list[tuple[str, int]], Page]:
        nonlocal position
        found = []
        for _ in range(8):
            page = journal.read(position, settle=False)
            position = page.end
            found += [(row[0], row[1]) for row in page.rows]
        return found, page

    found, page = read()
    assert found == [("quick", 1), ("quick", 2)]
    assert (page.drained, "rows after id 4 wait" in (page.stalled or "")) == (False, True)
    held[1].commit()
    assert read()[0] == [("slow", 2), ("quick", 3)]
    for writing in (held[0], held[2], held[3]):
        writing.rollback()
    found, page = read()
    assert found == [("quick", 4)]
    assert (page.drained, page.stalled) == (True, None)


def test_a_shard_that_catches_up_marks_late_rows(database: MemoryDatabase) -> None:
    for nr in (1, 2, 3):
        _append(database, "p", nr).commit()
    behind = GapsPosition(3, retired=GapsPosition(0).after_ids([2]).missing)
    journal = _journal(database)
    journal.attach(None)
    page = BoundedJournal(journal, GapsPosition(3)).read(behind, settle=False)
    assert [row.sequence_nr for row in page.rows] == [1]
    assert set(page.late) == {RowKey("p", 1)}
    assert (page.end, page.drained) == (GapsPosition(3), True)
