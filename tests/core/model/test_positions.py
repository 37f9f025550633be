"""Positions, cursors and backoff."""

import pytest

from bridge.core.model.backoff import Backoff
from bridge.core.model.cursor import Cursor, JournalIdentity, TopicIdentity
from bridge.core.model.gtids import GtidState
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.pg_snapshot import GENESIS, PgSnapshot
from bridge.core.model.positions import (
    BackfillPosition,
    BinlogPosition,
    GapsPosition,
    Position,
    SequencePosition,
    SortKey,
    WalPosition,
    WindowPosition,
    has_passed,
)

_NEW = PgSnapshot(3, 9, frozenset({4}))
_PAGE = GapsPosition(5, IdRanges(((2, 3),)), page_end=GapsPosition(8, IdRanges(((3, 3), (7, 7)))))


@pytest.mark.parametrize(
    ("position", "place", "expected"),
    [
        (BackfillPosition(True), (5, "a", 1), BackfillPosition(True, (5, "a", 1))),
        (BackfillPosition(False, (1,)), (5,), BackfillPosition(False, (5,))),
        (WindowPosition(GENESIS, _NEW), (7, "a"), WindowPosition(GENESIS, _NEW, (7, "a"))),
        (SequencePosition(3), (8,), SequencePosition(8)),
        (GapsPosition(3), (6,), GapsPosition(6, IdRanges(((4, 5),)))),
        (_PAGE, (2, "a"), GapsPosition(5, IdRanges(((3, 3),)))),
        (_PAGE, (6,), GapsPosition(6, IdRanges(((3, 3),)))),
        (_PAGE, (8,), GapsPosition(8, IdRanges(((3, 3), (7, 7))))),
    ],
)
def test_advancing_past_a_row_changes_only_the_sort_key(
    position: Position, place: SortKey, expected: Position
) -> None:
    assert position.after_row(place) == expected


@pytest.mark.parametrize(
    ("failures", "delay_ms"),
    [(1, 100.0), (2, 200.0), (3, 400.0), (6, 3200.0), (7, 5000.0), (100_000, 5000.0)],
)
def test_pauses_double_up_to_their_limit(failures: int, delay_ms: float) -> None:
    assert Backoff(100, 5000).delay_ms(failures) == delay_ms


def test_a_moved_cursor_keeps_all_but_position_count_and_time() -> None:
    origin = SequencePosition(2)
    identity = JournalIdentity("system", 1, "witness")
    topics = (TopicIdentity("shop.a", "id", 6),)
    cursor = Cursor("shop", "orders", 1, 2, "me", identity, origin, origin, topics, 10, 1000)
    assert cursor.moved(SequencePosition(9), 5, 2000) == Cursor(
        "shop", "orders", 1, 2, "me", identity, origin, SequencePosition(9), topics, 15, 2000
    )


_LISTED = GapsPosition(0).after_ids([2, 5])


@pytest.mark.parametrize(
    ("position", "head", "expected"),
    [
        (WindowPosition(_NEW), WindowPosition(_NEW), True),
        (WindowPosition(GENESIS, _NEW, (8, 1)), WindowPosition(_NEW), False),
        (WindowPosition(_NEW), WindowPosition(PgSnapshot(3, 9, frozenset())), False),
        (GapsPosition(9, IdRanges(((3, 4), (7, 7)))), _LISTED, True),
        (GapsPosition(9, IdRanges(((2, 2),))), _LISTED, False),
        (GapsPosition(9, retired=IdRanges(((5, 5),))), _LISTED, False),
        (GapsPosition(4), _LISTED, False),
        (GapsPosition(0), GapsPosition(0), True),
        (WalPosition(7), WalPosition(7), True),
        (WalPosition(6, 100), WalPosition(7), False),
        (BinlogPosition(GtidState.parse("0-1-7")), BinlogPosition(GtidState.parse("0-1-7")), True),
        (BinlogPosition(GtidState.parse("0-1-9")), BinlogPosition(GtidState.parse("1-1-1")), False),
        (BackfillPosition(False), GapsPosition(0), False),
    ],
)
def test_has_passed(position, head, expected):
    assert has_passed(position, head) is expected
