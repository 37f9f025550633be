"""How a simulated projection reads topics; see `GroupConsumer`."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress

from bridge.core.model.cursor import TopicIdentity
from bridge.errors import UnavailableError
from bridge.kafka.admin.log_ranges import LogRange
from bridge.kafka.consume.group_consumer import RebalanceListener
from bridge.projections.worker.ports import PartitionId
from bridge.records.inbound import InboundRecord
from tests.doubles.kafka.adapters import MemoryTopics
from tests.doubles.kafka.broker import BrokerError, StoredRecord
from tests.simulation.cluster import SimBroker
from tests.simulation.coordinator import Coordinator, UnknownMemberError
from tests.simulation.network import BrokerLink

__all__ = ["SimConsumer", "SimLogs", "SimTopics"]


_SESSION_MS = 6_000.0
_HEARTBEAT_S = 0.5
_ROUND_PAUSE_S = 0.02
_FETCH_WAIT_MS = 100


class SimTopics:
    """See :class:`bridge.projections.worker.ports.TopicAdmin`."""

    def __init__(self, link: BrokerLink) -> None:
        self._topics = MemoryTopics(link, 0)

    def identities(self, names: Iterable[str]) -> Mapping[str, TopicIdentity]:
        found = self._topics.facts(names)
        return {n: TopicIdentity(n, facts.topic_id, facts.partitions) for n, facts in found.items()}

    def await_visible(self, names: Iterable[str]) -> None:
        """Do nothing: simulations wait for effects instead."""


class SimLogs:
    """See :class:`bridge.projections.worker.ports.LogInspector`; no broker here loses records."""

    def __init__(self, link: BrokerLink, broker: SimBroker) -> None:
        self._link = link
        self._broker = broker

    def ranges(self, places: Iterable[PartitionId]) -> Mapping[PartitionId, LogRange]:
        with _translated():
            return {
                place: LogRange(0, self._link.end(*place), self._broker.leader_epoch)
                for place in places
            }

    def stable_ends(self, places: Iterable[PartitionId]) -> Mapping[PartitionId, int]:
        return {place: log.end for place, log in self.ranges(places).items()}

    def leader_epochs(self, places: Iterable[PartitionId]) -> Mapping[PartitionId, int | None]:
        return {place: log.leader_epoch for place, log in self.ranges(places).items()}

    def was_truncated(self, place: PartitionId, offset: int, leader_epoch: int) -> bool:  # noqa: ARG002
        return False


class SimConsumer:
    """A group member that revokes all partitions in each rebalance, as the real client does.

    Args:
        lanes: all partitions that the group may assign, in the coordinator's units and order.
        rewritten: changes each record that is fetched.
    """

    group, problem = "totals", None

    def __init__(
        self,
        group: Coordinator,
        lanes: Sequence[Sequence[PartitionId]],
        link: BrokerLink,
        owner: str,
        rewritten: Callable[[InboundRecord], InboundRecord] = lambda record: record,
    ) -> None:
        self._group = group
        self._lanes = lanes
        self._rewritten = rewritten
        self._link = link
        self._owner = owner
        self._topics: Collection[str] = ()
        self._given: tuple[PartitionId, ...] = ()
        self._positions: dict[PartitionId, int] = {}
        self._number: int | None = None
        self._serving: asyncio.Task[None] | None = None

    async def start(self, listener: RebalanceListener) -> None:
        self._listener = listener
        self._serving = asyncio.create_task(self._serve())

    async def stop(self) -> None:
        if self._serving is None:
            return
        self._serving.cancel()
        await asyncio.wait({self._serving})
        number = self._number
        if number is not None:
            with suppress(BrokerError):
                await self._request(lambda: self._group.leave(number))

    def subscribe(self, topics: Collection[str], _lanes: object = ()) -> None:
        self._topics = topics

    def assigned(self) -> Collection[PartitionId]:
        return [place for place in self._given if place[0] in self._topics]

    def seek(self, place: PartitionId, offset: int) -> bool:
        if place in self._given:
            self._positions[place] = offset
        return place in self._given

    async def fetch(
        self, places: Collection[PartitionId], max_records: int, wait_ms: int = _FETCH_WAIT_MS
    ) -> Mapping[PartitionId, Sequence[InboundRecord]]:
        wanted = {place: self._positions[place] for place in places if place in self._positions}
        with _translated():
            read = await asyncio.to_thread(self._read, wanted, max_records)
        fetched = {}
        for place, (records, end) in read.items():
            if self._positions.get(place) == wanted[place]:  # not taken away or sought meanwhile
                self._positions[place] = end
                if records:
                    fetched[place] = records
        if not fetched:
            await asyncio.sleep(wait_ms / 1000)
        return fetched

    def mirror(self, offsets: Mapping[PartitionId, int]) -> None:
        """Do nothing: the group's offsets only show whether workers share their store."""

    async def mirrored(self, place: PartitionId) -> int | None:  # noqa: ARG002
        return None

    async def position(self, place: PartitionId) -> int | None:
        return self._positions.get(place)

    def _read(
        self, wanted: Mapping[PartitionId, int], max_records: int
    ) -> dict[PartitionId, tuple[list[InboundRecord], int]]:
        found = {}
        for (topic, partition), begin in wanted.items():
            stable = self._link.stable(topic, partition)
            records = [
                self._rewritten(_inbound(topic, r))
                for r in self._link.committed(topic, partition)
                if begin <= r.offset < stable
            ][:max_records]
            full = len(records) == max_records
            found[topic, partition] = records, records[-1].offset + 1 if full else stable
        return found

    async def _serve(self) -> None:
        while True:
            try:
                await self._take_part()
                await self._heartbeat()
                await self._revoke()
            except UnknownMemberError:
                self._number = None
                await self._revoke()
            except BrokerError:
                await asyncio.sleep(_ROUND_PAUSE_S)

    async def _take_part(self) -> None:
        known = self._number
        self._number = number = await self._request(
            lambda: self._group.join(known, self._owner, _SESSION_MS, frozenset())
        )
        while (given := await self._request(lambda: self._group.given(number))) is None:
            await asyncio.sleep(_ROUND_PAUSE_S)
            if await self._request(lambda: self._group.heartbeat(number)):
                return  # another round has begun
        self._given = tuple(place for index in sorted(given) for place in self._lanes[index])
        self._listener.assigned()

    async def _heartbeat(self) -> None:
        """Send heartbeats until the next rebalance; keep the assignment while no broker
        responds.
        """
        number, called = self._number, False
        while not called and number is not None:
            await asyncio.sleep(_HEARTBEAT_S)
            with suppress(BrokerError):
                called = await self._request(lambda: self._group.heartbeat(number))

    async def _revoke(self) -> None:
        await self._listener.revoked()
        self._given = ()
        self._positions.clear()

    async def _request[T](self, request: Callable[[], T]) -> T:
        return await asyncio.to_thread(self._link.ask, request)


def _inbound(topic: str, record: StoredRecord) -> InboundRecord:
    headers = [(name, value.encode()) for name, value in record.headers]
    return InboundRecord(topic, record.partition, record.offset, record.key, record.value, headers)


@contextmanager
def _translated() -> Iterator[None]:
    """Translate broker errors as the real adapters do."""
    try:
        yield
    except BrokerError as e:
        raise UnavailableError(f"brokers: {e.name}", "it is retried") from e
