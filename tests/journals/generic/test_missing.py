"""Many missing ids: queried in several statements, delivered in id order, and bounded."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from bridge.core import gaps
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import GapsPosition
from bridge.core.model.rows import UnreadableRow
from bridge.journals.generic.page_assembly import IDS_AT_ONCE
from bridge.journals.ports.journal import PageLimits
from tests.contracts.journal_subject import WIDE, Reading, keys
from tests.journals.generic.subject import GenericSubject, SqliteGenericSubject

_ROWS = 3 * IDS_AT_ONCE


@pytest.fixture
def subject(tmp_path: Path) -> Iterator[GenericSubject]:
    with closing(SqliteGenericSubject(tmp_path / "journal.db")) as subject:
        yield subject


def _insert(subject: GenericSubject, numbers: range) -> None:
    """Insert events whose id is twice their sequence number."""
    values = ", ".join(
        f"({2 * nr}, 'p', {nr}, 'Done', 'text/plain', x'', '[]', '{{}}', 0)" for nr in numbers
    )
    subject.run(f"INSERT INTO bridge_events VALUES {values}")


@pytest.mark.parametrize("max_rows", [pytest.param(1, marks=pytest.mark.slow), 7, 1_000])
def test_rows_of_many_ranges_come_in_the_order_of_their_ids(
    subject: GenericSubject, max_rows: int
) -> None:
    _insert(subject, range(1, _ROWS + 1))
    missing = IdRanges.of([2 * nr for nr in range(1, _ROWS, 2)])
    missing |= IdRanges.between(-9 * IDS_AT_ONCE, -1)  # a range of its own, without rows
    above, got = 2 * _ROWS - 2, []
    with closing(subject.database()) as database:
        database.connect()
        more = True
        while more:
            rows, more = database.read(above, missing, PageLimits(max_rows, 1_000_000))
            assert 0 < len(rows) <= max_rows
            got += [row.sequence_nr for row in rows]
            taken = IdRanges.of([int(row.place[0]) for row in rows])
            missing, above = missing - taken, max(above, taken.ranges[-1][1])
    assert got == [*range(1, _ROWS, 2), _ROWS]


def test_a_row_that_cannot_be_read_is_delivered_in_its_place(
    subject: GenericSubject,
) -> None:
    _insert(subject, range(1, _ROWS + 1))
    subject.run("UPDATE bridge_events SET tags = 'nonsense' WHERE sequence_nr IN (9, 1200)")
    missing = IdRanges.of([2 * nr for nr in range(1, _ROWS, 2)])
    with closing(subject.database()) as database:
        database.connect()
        rows, more = database.read(2 * _ROWS, missing, WIDE)
    assert ([row.sequence_nr for row in rows], more) == (list(range(1, _ROWS, 2)), False)
    assert [row.sequence_nr for row in rows if isinstance(row, UnreadableRow)] == [9]


def test_at_the_limit_reading_stops_and_the_reason_is_reported(
    subject: GenericSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gaps, "MAX_MISSING", 3)
    _insert(subject, range(1, 6))
    reading = Reading(subject)
    got = [keys(reading.page().rows) for _ in range(9)]
    assert got[0] == [("p", 1), ("p", 2)]
    page = reading.page()
    assert (list(page.rows), page.drained) == ([], False)
    assert "rows after id 6 wait" in str(page.stalled)
    assert isinstance(page.end, GapsPosition)
    assert page.end.missing.ranges == ((1, 1), (3, 3), (5, 5))
