"""Contract tests for a projection's consumer, on Kafka and in the simulation."""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

import pytest

from bridge.projections.worker.ports import Consumer, PartitionId
from bridge.records.cursor_codec import encode_cursor
from bridge.records.inbound import InboundRecord
from bridge.records.outbound import OutboundRecord
from tests.contracts.publisher import BATCH_BYTES, KafkaSubject, a_cursor

__all__ = ["ConsumerContract", "ConsumerSubject"]

_LIMIT_S = 60
_PAUSE_S = 0.02


class ConsumerSubject(ABC):
    """An empty topic and a group that reads it.

    Attributes:
        places: the two partitions of the topic.
    """

    def __init__(self, kafka: KafkaSubject) -> None:
        self._kafka = kafka
        self.topic = kafka.topic(partitions=2)
        self.places = [(self.topic, 0), (self.topic, 1)]

    @abstractmethod
    def consumer(self) -> Consumer:
        """Return a new member of the group, not started."""

    @abstractmethod
    def run(self, main: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine in the event loop that the consumers need."""

    def write(self, *values: bytes, committed: bool = True) -> None:
        """Write one transaction to the first partition."""
        records = [OutboundRecord(self.topic, 0, b"key", v, 1, [("ce_id", "é")]) for v in values]
        publisher = self._kafka.publisher()
        assert publisher.open(BATCH_BYTES) is None
        if committed:
            assert (publisher.begin() or publisher.send(records)) is None
            assert publisher.commit(encode_cursor(a_cursor(1))) is None
        else:
            assert publisher.abort_with(records) is None

    def close(self) -> None:
        self._kafka.close()


class _Member:
    """A consumer and the rebalance callbacks that it received."""

    def __init__(self, consumer: Consumer) -> None:
        self.consumer = consumer
        self.callbacks: list[str] = []

    async def revoked(self) -> None:
        self.callbacks.append("revoked")

    def assigned(self) -> None:
        self.callbacks.append("assigned")

    async def until_assigned(self, number: int) -> list[PartitionId]:
        """Wait until `number` partitions are assigned, and return them."""

        async def given() -> bool:
            await self.consumer.fetch([], 1)
            return self.callbacks[-1:] == ["assigned"] and len(self.consumer.assigned()) == number

        await _until(given, f"{number} partitions")
        return sorted(self.consumer.assigned())

    async def read(
        self, place: PartitionId, number: int, *, each: int = 100
    ) -> Sequence[InboundRecord]:
        """Read at least the given number of records, at most `each` per fetch."""
        records: list[InboundRecord] = []

        async def enough() -> bool:
            fetched = (await self.consumer.fetch([place], each)).get(place, ())
            assert len(fetched) <= each
            records.extend(fetched)
            return len(records) >= number

        await _until(enough, f"{number} records")
        return records


@asynccontextmanager
async def _member(subject: ConsumerSubject) -> AsyncIterator[_Member]:
    member = _Member(subject.consumer())
    await member.consumer.start(member)
    try:
        member.consumer.subscribe([subject.topic])
        yield member
    finally:
        await member.consumer.stop()


@asynccontextmanager
async def _only_member(subject: ConsumerSubject) -> AsyncIterator[_Member]:
    """Yield a member that owns both partitions and is positioned at their beginning."""
    async with _member(subject) as member:
        for place in await member.until_assigned(2):
            assert member.consumer.seek(place, 0)
        yield member


async def _until(predicate: Callable[[], Awaitable[bool]], what: str) -> None:
    clock = asyncio.get_running_loop().time
    deadline_s = clock() + _LIMIT_S
    while not await predicate():
        assert clock() < deadline_s, f"not within {_LIMIT_S} s: {what}"
        await asyncio.sleep(_PAUSE_S)


def _values(records: Sequence[InboundRecord]) -> list[bytes | None]:
    return [record.value for record in records]


class ConsumerContract:
    """Subclasses provide the fixture `subject`."""

    @pytest.fixture(autouse=True)
    def _subject_is_closed(self, subject: ConsumerSubject) -> Iterator[None]:
        yield
        subject.close()

    def test_committed_records_arrive_in_order_from_the_seek_offset(
        self, subject: ConsumerSubject
    ) -> None:
        subject.write(b"1", b"2", b"3")
        subject.write(b"aborted", committed=False)
        subject.write(b"4")
        place = subject.places[0]

        async def main() -> None:
            async with _only_member(subject) as member:
                first, second, *_ = records = await member.read(place, 4, each=2)
                assert _values(records) == [b"1", b"2", b"3", b"4"]
                assert (first.key, list(first.headers)) == (b"key", [("ce_id", "é".encode())])
                assert member.consumer.seek(place, second.offset)
                assert _values(await member.read(place, 3)) == [b"2", b"3", b"4"]

        subject.run(main())

    def test_the_position_skips_markers_and_aborted_records(self, subject: ConsumerSubject) -> None:
        subject.write(b"1")
        place = subject.places[0]

        async def main() -> None:
            async with _only_member(subject) as member:
                (record,) = await member.read(place, 1)

                async def past_the_marker() -> bool:
                    assert not await member.consumer.fetch([place], 1)
                    return await member.consumer.position(place) == record.offset + 2

                await _until(past_the_marker, "the position is behind the commit's mark")

        subject.run(main())

    def test_a_rebalance_revokes_all_partitions_and_requires_a_new_seek(
        self, subject: ConsumerSubject
    ) -> None:
        async def main() -> None:
            async with _only_member(subject) as first:
                first.callbacks.clear()
                async with _member(subject) as second:
                    (kept,), (moved,) = await asyncio.gather(
                        first.until_assigned(1), second.until_assigned(1)
                    )
                    assert first.callbacks[0] == "revoked"
                    assert sorted([kept, moved]) == subject.places
                    assert await first.consumer.position(kept) is None
                    assert not first.consumer.seek(moved, 0)
                assert await first.until_assigned(2) == subject.places

        subject.run(main())
