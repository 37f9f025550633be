"""Log events and lag of an unordered store."""

from dataclasses import replace

from bridge.core.model.paging import PageLimits
from bridge.core.model.sharding import Shard
from bridge.journals.watermark.health import UnorderedHealth
from bridge.journals.watermark.journal import WatermarkJournal
from tests.doubles.journals.database import MemoryDatabase
from tests.doubles.journals.store import MemoryUnorderedStore
from tests.journals.heads import KeptHeads
from tests.journals.unordered import AT_ONCE
from tests.logs.capture import capture_logs


class _Relay:
    """A relay whose holes expire immediately."""

    def __init__(self) -> None:
        self._now_ms = 10_000
        self._database, self._heads = MemoryDatabase(), KeptHeads()
        self._store = MemoryUnorderedStore("shop", "orders", self._database, lambda: self._now_ms)
        self._journal = WatermarkJournal(
            self._store,
            self._heads,
            PageLimits(100, 10_000),
            replace(AT_ONCE, hole_timeout_ms=0),
            Shard(0, 1),
            lambda: self._now_ms,
        )
        self._position = self._journal.attach(None).position

    def write(self, pid: str, *numbers: int, timestamp_ms: int = 0) -> None:
        writing = self._database.begin()
        for number in numbers:
            writing.append(pid, number, timestamp_ms=timestamp_ms)
        writing.commit()

    def publish(self) -> None:
        for _ in range(5):
            page = self._journal.read(self._position, settle=False)
            self._heads.commit(page.rows)
            self._position, self._now_ms = page.end, self._now_ms + 100

    def lag(self) -> int:
        health = UnorderedHealth(self._store, self._heads)  # type: ignore[arg-type]
        return health.lag(self._position, 10_000).rows


def test_expired_holes_fast_clocks_and_late_events_are_logged() -> None:
    relay = _Relay()
    relay.write("p", 1, 4)
    relay.write("fast", 1, 2, timestamp_ms=3_600_000)
    with capture_logs() as logs:
        relay.publish()
    ahead, late, given_up = sorted(logs, key=lambda line: line["event"])
    assert (ahead["event"], ahead["persistence_id"]) == ("clock_ahead", "fast")
    assert (late["event"], late["sweep"]) == ("events_found_late", 2)
    assert (given_up["event"], given_up["first"], given_up["last"]) == ("events_given_up", 2, 3)


def test_an_event_in_an_expired_hole_counts_as_lag_until_it_is_published() -> None:
    relay = _Relay()
    relay.write("p", 2)
    relay.publish()
    assert relay.lag() == 0
    relay.write("p", 1)
    assert relay.lag() == 1


def test_the_lag_of_one_entity_may_be_longer_than_a_page() -> None:
    relay = _Relay()
    relay.write("p", *range(1, 2_501))
    assert relay.lag() == 2_500
