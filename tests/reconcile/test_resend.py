"""The order and the selection of the rows of a replay or a rebuild."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import JournalRow
from bridge.reconcile.resend import RowSpool

_KEYS = st.lists(st.tuples(st.sampled_from(["a", "A", "ü\0"]), st.integers(-2, 9)))


def _rows(keys, payload=b"{}"):
    return [JournalRow(*key, payload, ("red",), 1, None, None, (), ()) for key in keys]


def _keys(spool):
    spool.put_in_order()
    return [row[:2] for page in spool.pages(PageLimits(7, 10**6)) for row in page]


@given(st.lists(_KEYS, max_size=4))
def test_each_event_comes_once_and_in_its_entitys_order(pages):
    expected = sorted({key for page in pages for key in page})
    with RowSpool() as spool:
        for page in pages:
            spool.add(_rows(page), bool)
        assert spool.finish() == (len(expected), 0)
        assert sorted(_keys(spool), key=lambda key: key[0]) == expected


@pytest.mark.parametrize(("max_rows", "max_bytes"), [(100, 10**9), (10**6, 100_000)])
def test_rows_keep_their_order_in_pages_of_a_limited_size(max_rows, max_bytes):
    rows = [row for n in range(1_000) for row in _rows([(f"e{-n % 7}", n)], b"%1000d" % n)]
    with RowSpool() as spool:
        spool.add(rows[:400], bool)
        spool.add(rows[400:], bool)
        spool.add(_rows([rows[0][:2]], b"a second row with this key"), bool)
        spool.finish()
        spool.put_in_order()
        pages = list(spool.pages(PageLimits(max_rows, max_bytes)))
    assert [row for page in pages for row in page] == rows
    assert 90 <= max(map(len, pages)) <= 100


def test_a_list_of_keys_shows_what_a_scan_has_missed_and_excludes_newer_rows():
    with RowSpool() as spool:
        listed = [(b"a", 1), (b"a", 2), (b"deleted", 1), (b"unwanted", 1)]
        spool.limit_to((key, True) for key in listed)
        spool.add(_rows([("a", 2), ("a", 4), ("unwanted", 1)]), lambda row: row[0] == "a")
        assert list(spool.unread()) == [(b"a", 1, 1), (b"deleted", 1, 1)]
        spool.add(_rows([("a", 1)]), bool)
        assert spool.finish() == (2, 1)
        assert _keys(spool) == [("a", 1), ("a", 2)]


@pytest.mark.parametrize(
    ("compacted", "dropped", "overtaken"), [(False, 1, (b"a", 1)), (True, 2, None)]
)
def test_an_event_before_a_sent_one_is_overtaken_or_replaced(compacted, dropped, overtaken):
    with RowSpool() as spool:
        spool.add(_rows([("a", 1), ("a", 2), ("a", 3), ("b", 1)]), bool)
        spool.finish()
        assert spool.drop([(b"a", 2), (b"c", 5)], with_earlier=compacted) == dropped
        assert spool.overtaken() == overtaken
        assert _keys(spool)[-2:] == [("a", 3), ("b", 1)]
