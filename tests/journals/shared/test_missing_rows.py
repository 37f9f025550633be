"""Rows that are listed for a backfill and gone are counted once, on whichever page they were."""

from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.positions import BackfillPosition, WalPosition
from bridge.core.model.rows import JournalRow, Page
from bridge.journals.log.numbering import with_missing


def _pages(numbers, size):
    rows = [JournalRow("a", n, b"", (), 0, None, None, (), (n, "a", n)) for n in sorted(numbers)]
    window = BackfillPosition(by_entity=False)
    while len(rows) > size:
        end = window.after_row(rows[size - 1].place)
        yield Page(rows[:size], window, end, drained=False)
        window, rows = end, rows[size:]
    yield Page(rows, window, WalPosition(1), drained=False)


@given(st.sets(st.integers(100, 130)), st.sets(st.integers(100, 130)), st.integers(1, 9))
def test_each_missing_row_is_counted_once(listed, deleted, size):
    def count(after, last):
        return sum(after < number <= last for number in listed)

    pages = _pages(listed - deleted, size)
    assert sum(with_missing(page, count).missing for page in pages) == len(listed & deleted)


def test_rows_that_were_never_listed_hide_no_missing_one():
    [page] = _pages([1, 501, 502], 9)
    assert with_missing(page, lambda *_: 3, highest=500).missing == 2


def test_a_page_without_a_gap_needs_no_query():
    _, second, _ = _pages(range(100, 106), 2)
    assert with_missing(second, None).missing == 0
