"""Rows up to the floor of `start: now` are left out of a new backfill only on proof."""

import pytest

from bridge.journals.log.numbering import Numbering
from bridge.journals.log.old_rows import MAX_SUMMED_ROWS, OldRows, plan_listing

_FLOOR = 7
_NOW = Numbering("now", 1, _FLOOR)
_MANY = (MAX_SUMMED_ROWS, 9)


def _plan(earlier, recorded, summed, start="now"):
    return plan_listing(start, earlier, recorded, lambda: _FLOOR, lambda _: summed)


@pytest.mark.parametrize(
    ("first", "later", "above"),
    [
        ((2, 9), (2, 9), _FLOOR),
        ((2, 9), (0, 0), _FLOOR),
        ((2, 9), (2, 8), None),
        ((2, 9), (3, 9), None),
        (_MANY, _MANY, None),
    ],
)
def test_only_an_unchanged_checksum_keeps_rows_out(first, later, above):
    installed = _plan(None, OldRows(), first)
    renewed = _plan(_NOW, OldRows.parse(installed.old.text), later)
    assert (installed.is_empty, renewed.is_empty, renewed.above) == (True, False, above)
    assert _plan(_NOW, renewed.old, later).above == above


@pytest.mark.parametrize("earlier", [_NOW, Numbering("beginning", 1, None)])
def test_without_a_checksum_the_age_is_unknown(earlier):
    listing = _plan(earlier, OldRows.parse(None), (2, 9))
    assert (listing.floor, listing.above, listing.old.are_listed) == (_FLOOR, None, True)


def test_a_start_at_the_beginning_lists_every_row():
    listing = _plan(_NOW, OldRows("2:9"), (2, 9), "beginning")
    assert (listing.floor, listing.above, listing.old) == (None, None, OldRows())
