"""Missing transaction markers, on the in-memory broker."""

from collections.abc import Callable, Sequence

import pytest

from bridge.records.outbound import OutboundRecord
from tests.contracts.missing_markers import (
    CURSORS,
    HELD,
    OTHER,
    PARKED,
    OutageContract,
    OutageSubject,
    cursor_key,
)
from tests.contracts.publisher import Seen
from tests.doubles.kafka.adapters import MemoryCursorStore, MemoryPublisher
from tests.doubles.kafka.broker import MemoryBroker
from tests.doubles.kafka.open_transactions import MemoryTails

_STRUCK = [(HELD, 0), (HELD, 1), (HELD, 2), (CURSORS, 2)]


class MemoryOutage(OutageSubject):
    def __init__(self) -> None:
        self._broker = MemoryBroker()
        for topic in (CURSORS, PARKED, HELD, OTHER):
            self._broker.create_topic(topic, 3, {})

    def name(self, topic: str) -> str:
        return topic

    def ports(self, shard: int) -> tuple[MemoryPublisher, MemoryCursorStore, MemoryTails]:
        broker = self._broker
        publisher = MemoryPublisher(broker, f"id-{shard}", CURSORS, shard, cursor_key(shard))
        return publisher, MemoryCursorStore(broker, CURSORS, shard), MemoryTails(broker)

    def write(self, shard: int, records: Sequence[OutboundRecord]) -> Callable[[bool], None]:
        session = self._broker.init(f"id-{shard}")
        self._broker.begin(session)
        for record in records:
            self._broker.produce(session, record)

        def end(commits: bool) -> None:
            (self._broker.commit if commits else self._broker.abort)(session)

        return end

    def begin_outage(self) -> None:
        for place in _STRUCK:
            self._broker.lead(*place, led=False)

    def end_outage(self) -> None:
        for place in _STRUCK:
            self._broker.lead(*place, led=True)

    def committed(self, topic: str) -> list[Seen]:
        return [
            Seen(r.partition, r.key, r.value, r.timestamp_ms, r.headers)
            for number in range(3)
            for r in self._broker.committed(topic, number)
        ]


@pytest.fixture
def outage() -> MemoryOutage:
    return MemoryOutage()


class TestMemoryOutage(OutageContract):
    pass
