"""Which events a rebuild applies, and in which order."""

import pytest

from bridge.envelope.outbound import OutboundRecord
from bridge.ops.projection.spool import EventSpool, SpooledEvent


def _spool(*events: tuple[str, int, int | None, int], value: bytes = b"") -> EventSpool:
    """Return a spool of events, each with its place and time."""
    spool = EventSpool()
    spool.add_keys((pid.encode(), number, True) for pid, number, *_ in events)
    for pid, number, place, time_ms in events:
        record = OutboundRecord("red", 0, f"{pid}{number}".encode(), value, 0, [("a", "b")])
        spool.add_events([SpooledEvent((pid.encode(), number), place, time_ms, record)])
    return spool


def _order(spool: EventSpool) -> bytes:
    with spool:
        spool.put_in_order()
        return b" ".join(record.key or b"" for record in spool.records(-spool.count, 100))


def test_rows_without_a_commit_order_come_first_by_time() -> None:
    spool = _spool(("a", 1, 8, 1), ("b", 1, 7, 2), ("c", 1, None, 9), ("d", 1, None, 5))
    assert _order(spool) == b"d1 c1 b1 a1"


def test_an_event_never_precedes_a_lower_number_of_its_entity() -> None:
    spool = _spool(("a", 2, 1, 0), ("b", 1, 2, 0), ("a", 1, 3, 0), ("c", 1, 4, 0), ("a", 3, 5, 0))
    assert _order(spool) == b"b1 a1 a2 c1 a3"


@pytest.mark.parametrize(
    ("later", "left"),
    [
        ([(b"a", 2, "red", 0), (b"a", 3, "red", 0)], b"a1"),
        ([(b"a", 3, "blue", 0)], b"a1 a2 a3"),  # the workers do not take it from there
        ([(b"a", 2, "red", 1)], b"a1 a3"),
        ([(b"a", 2, "red", 0)], b"a1 a2 a3"),  # a duplicate, which the workers drop
    ],
)
def test_events_that_the_workers_will_apply_are_left_out(
    later: list[tuple[bytes, int, str, int]], left: bytes
) -> None:
    spool = _spool(*(("a", number, number, 0) for number in (1, 2, 3)))
    spool.add_later(later)
    assert _order(spool) == left


def test_large_events_come_in_smaller_pages() -> None:
    with _spool(*(("a", n, n, 0) for n in range(1, 6)), value=bytes(3_000_000)) as spool:
        spool.put_in_order()
        assert [record.offset for record in spool.records(-5, 100)] == [-5, -4, -3]
        assert [record.offset for record in spool.records(-2, 100)] == [-2, -1]


def test_all_entities_with_unread_events_are_listed() -> None:
    with EventSpool() as spool:
        spool.add_keys(
            (b"%04d" % n, number, number < 3) for n in range(2_500) for number in (1, 2, 3)
        )
        assert list(spool.unread()) == [(b"%04d" % n, 1, 2) for n in range(2_500)]
