"""Which events a rebuild applies, and in which order."""

from collections.abc import Callable, Iterator
from contextlib import closing
from operator import attrgetter
from pathlib import Path

import pytest

from bridge.admin.context import JournalContext
from bridge.config import load_config
from bridge.core.model.rows import JournalRow
from bridge.ops.projection.journal_events import JournalEvents
from bridge.reconcile.index import Origin, RecordEntry
from bridge.reconcile.resend import RowSpool
from tests.hostile.relays import write_config


@pytest.fixture
def events(tmp_path: Path) -> Iterator[JournalEvents]:
    path, journal = tmp_path / "bridge.yaml", {"url": "sqlite:///none.db", "layout": "bridge"}
    write_config(path, app="shop", bootstrap_servers="unused:9092", journal=journal, partitions=1)
    context = JournalContext(load_config(path, {}), "orders")
    with closing(JournalEvents(context, ["red", "blue"], {}, "")) as events:
        yield events


def _add(
    events: JournalEvents,
    *rows: tuple[str, int, int],
    payload: bytes = b"",
    sort_key: Callable[[JournalRow], int] | None = None,
) -> None:
    """Add rows, each with its time."""
    made = [JournalRow(*key, payload, ("red", "blue"), at, "T", None, (), ()) for *key, at in rows]
    events.spool.add(made, bool, sort_key)


def _order(events: JournalEvents) -> bytes:
    assert events.put_in_order() is None
    records = events.records(-events.count, 100)
    return b" ".join(dict(record.headers)["ce_id"].replace(b"/", b"") for record in records)


def test_rows_without_a_commit_order_come_first_by_time(events: JournalEvents) -> None:
    _add(events, ("b", 1, 2), ("a", 1, 1))
    _add(events, ("c", 1, 9), ("d", 1, 5), sort_key=attrgetter("timestamp_ms"))
    events.spool.finish()
    assert _order(events) == b"d1 c1 b1 a1"


def test_an_event_never_precedes_a_lower_number_of_its_entity(events: JournalEvents) -> None:
    _add(events, ("a", 2, 0), ("b", 1, 0), ("a", 1, 0), ("c", 1, 0), ("a", 3, 0))
    events.spool.finish()
    assert _order(events) == b"b1 a1 a2 c1 a3"


@pytest.mark.parametrize(
    ("later", "left"),
    [
        ([(2, "red", 0), (3, "red", 0)], b"a1"),
        ([(3, "blue", 0)], b"a1 a2 a3"),  # the workers do not take it from there
        ([(2, "red", 1)], b"a1 a3"),
        ([(2, "red", 0)], b"a1 a2 a3"),  # a duplicate, which the workers drop
    ],
)
def test_events_that_the_workers_will_apply_are_left_out(
    events: JournalEvents, later: list[tuple[int, str, int]], left: bytes
) -> None:
    _add(events, *(("a", number, 0) for number in (1, 2, 3)))
    events.spool.finish()
    events.index.add_records(
        RecordEntry(f"shop.{tag}", b"a", number, late=late, origin=Origin.LATER)
        for number, tag, late in later
    )
    events.leave_to_workers()
    assert _order(events) == left


def test_large_events_come_in_smaller_pages(events: JournalEvents) -> None:
    _add(
        events,
        *(("a", number, 0) for number in range(1, 6)),
        payload=bytes(3_000_000),
        sort_key=attrgetter("sequence_nr"),
    )
    events.spool.finish()
    assert events.put_in_order() is None
    assert [record.offset for record in events.records(-5, 100)] == [-5, -4, -3]
    assert [record.offset for record in events.records(-2, 100)] == [-2, -1]


def test_all_entities_with_unread_events_are_listed() -> None:
    with RowSpool() as spool:
        spool.limit_to(
            ((b"%04d" % n, number), number < 3) for n in range(2_500) for number in (1, 2, 3)
        )
        assert list(spool.unread()) == [(b"%04d" % n, 1, 2) for n in range(2_500)]
