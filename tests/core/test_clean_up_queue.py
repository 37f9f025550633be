"""The queue's stored formats, and the entries that wait for their commit."""

import pytest

from bridge.core.clean_up_queue import (
    BUNDLE_ENTRIES,
    Bundle,
    Entries,
    Entry,
    PendingEntries,
    QueuedPosition,
)
from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition, WalPosition


def _entries(*numbers, key="key"):
    return Entries.of(Entry(number, str(number), key, ("a",), number) for number in numbers)


def test_a_bundle_keeps_its_stored_form():
    text = (
        '{"first":7,"offsets":[0,2],"ids":["7","9"],"keys":["key","key"],'
        '"tags":[["a"],["a"]],"retry":false}'
    )
    [bundle] = _entries(7, 9).bundles()
    assert (bundle.time_ms, bundle.text) == (9, text)
    expected = [Entry(7, "7", "key", ("a",), 5), Entry(9, "9", "key", ("a",), 5)]
    assert Bundle(5, "", text).decode() == (expected, False)


def test_bundles_are_bounded_and_none_is_later_than_its_limit():
    bundles = list(_entries(*range(BUNDLE_ENTRIES + 1)).bundles(latest_ms=BUNDLE_ENTRIES - 1))
    found = [(bundle.time_ms, len(bundle.decode()[0])) for bundle in bundles]
    assert found == [(BUNDLE_ENTRIES - 1, BUNDLE_ENTRIES), (BUNDLE_ENTRIES - 1, 1)]


@pytest.mark.parametrize(
    ("position", "log"),
    [
        (WalPosition(8, 2, 5), '"lsn": 8'),
        (BinlogPosition(GtidState.parse("0-1-8"), 2, 5), '"gtids": "0-1-8"'),
    ],
)
def test_a_position_keeps_its_stored_form(position, log):
    text = f'{{{log}, "rows": 2, "last_number": 5, "timeline": 3, "log_start": 4}}'
    assert QueuedPosition(position, 3, 4).text == text
    parsed = QueuedPosition.parse(text)
    assert (parsed, parsed.position.last_number) == ((position, 3, 4), 5)


def test_events_that_are_read_again_replace_those_of_an_aborted_transaction():
    pending = PendingEntries(limit=10)
    pending.add(0, _entries(1, 2, 3, key="lost"), 3)
    pending.add(1, _entries(2, key="new"), 2)
    assert list(pending.up_to(9).keys) == ["lost", "new"]
    pending.forget(1)
    assert (pending.after, list(pending.up_to(9).numbers)) == (1, [2])


@pytest.mark.parametrize(("after", "last", "left"), [(5, 6, [6]), (2, 20, [])])
def test_a_jump_and_an_overflow_leave_a_gap_that_shows(after, last, left):
    pending = PendingEntries(limit=10)
    pending.add(0, _entries(1, 2), 2)
    pending.add(after, _entries(last), last)
    assert (pending.after, list(pending.up_to(99).numbers)) == (last - len(left), left)
