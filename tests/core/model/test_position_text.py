"""The display form of positions."""

import pytest

from bridge.core.model.gtids import GtidState
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.pg_snapshot import GENESIS, PgSnapshot
from bridge.core.model.positions import (
    BackfillPosition,
    BinlogPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WindowPosition,
)

_MANY = PgSnapshot(5, 5_000, frozenset(range(5, 4_000)))


@pytest.mark.parametrize(
    ("position", "text"),
    [
        (SequencePosition(17), "after id 17"),
        (GapsPosition(17), "after id 17"),
        (GapsPosition(17, IdRanges(((3, 5), (9, 9)))), "after id 17, 4 ids from 3 on missing"),
        (BinlogPosition(GtidState()), "binary log, after transaction none"),
        (
            BinlogPosition(GtidState.parse("1-2-9,0-1-17"), 3),
            "binary log, after transaction 0-1-17,1-2-9, and 3 rows of the next one",
        ),
        (BackfillPosition(False), "backfill by time, at its beginning"),
        (BackfillPosition(True, ("p\x1b", 2)), "backfill by entity, after ('p\\x1b', 2)"),
        (WindowPosition(PgSnapshot(3, 9, frozenset({4}))), "snapshot 3:9:4"),
        (WindowPosition(_MANY), "snapshot 5:5000:5,6,7,… 3992 more"),
        (
            WindowPosition(GENESIS, PgSnapshot(3, 9, frozenset()), (7, "p", 1)),
            "window 1:1: to 3:9:, after (7, 'p', 1)",
        ),
        (WindowPosition(GENESIS, GENESIS), "window 1:1: to 1:1:, at its beginning"),
    ],
)
def test_text(position: Position, text: str) -> None:
    assert str(position) == text
