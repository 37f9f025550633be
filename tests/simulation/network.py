"""The simulated network: calls take time, fail, and lose their responses."""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.paging import PageLimits
from bridge.core.model.positions import Position
from bridge.core.model.rows import JournalRow, Page
from bridge.core.relay.effects import Attached
from bridge.core.watermark.requests import (
    DeletionsRead,
    EntitiesListed,
    EventRange,
    EventsRead,
    FeedLost,
    FeedRead,
    IndexKey,
    IndexRead,
)
from bridge.errors import UnavailableError
from bridge.journals.ports.journal import JournalReader
from bridge.records.outbound import OutboundRecord
from tests.doubles.journals.database import MemoryDatabase
from tests.doubles.journals.gaps import MemoryFence, MemoryGaps
from tests.doubles.journals.store import MemoryDeletions, MemoryFeed, MemoryUnorderedStore
from tests.doubles.kafka.broker import (
    BrokerError,
    MemoryBroker,
    MemoryTopic,
    ProducerSession,
    StoredRecord,
)
from tests.simulation.cluster import SimBroker, SimDatabase
from tests.simulation.oracle import number_of
from tests.simulation.plan import PROJECTION_FAULTS, Plan, RandomStreams
from tests.simulation.scheduler import Process, Scheduler
from tests.simulation.writers import STORE_BEGAN_MS

__all__ = ["BrokerLink", "GapsLink", "JournalLink", "NetworkModel", "StoreLink"]


_CHANCE = {
    "unavailable": 0.008,
    "lost_answer": 0.008,
    "unknown_commit": 0.25,
    "duplicate_response": 0.15,
    "slow": 0.006,
    "stale_leader": 0.7,
    "handler_error": 0.1,
    "reset": 0.025,
}
"""How often a call is hit by a fault that is switched on."""


class NetworkModel:
    """Decides the delay and outcome of each call.

    Attributes:
        calm: no more faults are injected.
    """

    def __init__(
        self, plan: Plan, streams: RandomStreams, scheduler: Scheduler, counts: Counter[str]
    ) -> None:
        self._faults = plan.faults
        self._streams = streams
        self._counts = counts
        self._travel = streams.of("travel")
        self.scheduler = scheduler
        self.calm = False
        self._spared: frozenset[str] = frozenset()

    def turn_to_projections(self) -> None:
        """From now on hit only the calls to the read model, and the handlers."""
        self._spared = frozenset(_CHANCE) - PROJECTION_FAULTS

    def reach[T](self, process: Process, request: Callable[[], T]) -> T:
        """Send a request to a broker; raise BrokerError for a network fault."""
        self.travel()
        if process.cut_off_until_ms > self.scheduler.now_ms or self.hits("unavailable"):
            raise BrokerError("_TRANSPORT")
        answer = request()
        if self.hits("lost_answer"):
            raise BrokerError("_TIMED_OUT")
        return answer

    def query[T](self, effect: Callable[[], T]) -> T:
        """Send a request to the database; raise `UnavailableError` for a network fault."""
        self.travel()
        if self.hits("unavailable"):
            raise UnavailableError("the connection to the journal broke", "it is reopened")
        answer = effect()
        self.travel()
        if self.hits("lost_answer"):
            raise UnavailableError("the connection to the journal broke", "it is reopened")
        return answer

    def hits(self, fault: str, *, at_read_model: bool = False) -> bool:
        """Whether the fault happens now."""
        if self.calm or fault not in self._faults or (fault in self._spared and not at_read_model):
            return False
        hit = self._streams.of(fault).random() < _CHANCE[fault]
        self._counts[fault] += hit
        return hit

    def choose(self, fault: str, ways: Sequence[str]) -> str:
        """One of the ways in which a fault shows."""
        way = self._streams.of(fault).choice(ways)
        self._counts[f"{fault}_{way}"] += 1
        return way

    def draw[T](self, concern: str, values: Sequence[T]) -> T:
        """Return one of the values, from the random stream of a concern."""
        return self._streams.of(concern).choice(values)

    def travel(self, legs: int = 1) -> None:
        """Sleep for the latency of `legs` messages, so that others can run."""
        self.scheduler.sleep(self.delay_ms() * legs)

    def delay_ms(self, *, at_read_model: bool = False) -> float:
        """How long a message is under way."""
        if self.hits("slow", at_read_model=at_read_model):
            return self._streams.of("slow").choice((30.0, 400.0, 3_000.0, 17_000.0))
        return self._travel.choice((0.0, 0.0, 0.2, 0.2, 1.0, 4.0))

    def handling_ms(self) -> float:
        """How long a projection's handler takes for an event."""
        return self._streams.of("handling").choice((0.0, 1.0, 20.0, 300.0))


class BrokerLink(MemoryBroker):
    """The brokers as one process reaches them."""

    def __init__(self, broker: SimBroker, network: NetworkModel, process: Process) -> None:
        super().__init__()
        self._broker = broker
        self._network = network
        self._process = process

    def ask[T](self, request: Callable[[], T]) -> T:
        """Send any other request; raise BrokerError for a network fault."""
        return self._network.reach(self._process, request)

    def create_topic(self, name: str, partitions: int, settings: Mapping[str, str]) -> None:
        self.ask(lambda: self._broker.create_topic(name, partitions, settings))

    def topics(self) -> Mapping[str, MemoryTopic]:
        return self.ask(self._broker.topics)

    def end(self, topic: str, partition: int) -> int:
        return self.ask(lambda: self._reported((topic, partition))[1])

    def stable(self, topic: str, partition: int) -> int:
        return self.ask(lambda: self._reported((topic, partition))[0])

    def ends(self, places: Iterable[tuple[str, int]]) -> dict[tuple[str, int], tuple[int, int]]:
        return self.ask(
            lambda: {place: self._reported(place) for place in self._broker.ends(places)}
        )

    def _reported(self, place: tuple[str, int]) -> tuple[int, int]:
        """Return LSO and high watermark, from the leader or from a deposed one."""
        true = self._broker.stable(*place), self._broker.end(*place)
        stale = self._broker.deposed.get(place)
        return stale if stale and stale != true and self._network.hits("stale_leader") else true

    def written(self, topic: str, partition: int) -> list[StoredRecord]:
        return self.ask(lambda: self._broker.written(topic, partition))

    def committed(self, topic: str, partition: int) -> list[StoredRecord]:
        return self.ask(lambda: self._broker.committed(topic, partition))

    def init(self, transactional_id: str) -> ProducerSession:
        return self.ask(lambda: self._broker.init(transactional_id))

    def begin(self, session: ProducerSession) -> None:
        """Begin a transaction; a client does this without a request."""
        self._broker.begin(session)

    def produce(self, session: ProducerSession, record: OutboundRecord) -> int:
        return self.ask(lambda: self._broker.produce(session, record))

    def abort(self, session: ProducerSession) -> None:
        """Abort, ignoring any failure."""
        with suppress(BrokerError):
            self.ask(lambda: self._broker.abort(session))

    def commit(self, session: ProducerSession) -> None:
        """Commit; after an unknown outcome the client retries, and eventually fails."""
        self._network.travel()
        if self._process.cut_off_until_ms > self._network.scheduler.now_ms:
            raise BrokerError("_TIMED_OUT")
        if self._network.hits("unknown_commit"):
            self._lose_answer(session)
        else:
            self._broker.commit(session)
        if self._network.hits("duplicate_response"):
            self._broker.commit(session)
        self._network.travel()

    def _lose_answer(self, session: ProducerSession) -> None:
        way = self._network.choose("unknown_commit", ("before", "after", "delayed"))
        if way == "after":
            self._broker.commit(session)
        elif way == "delayed":
            self._commit_later(session)
        self._network.travel()
        if self._network.choose("unknown_commit", ("repeated", "given_up")) == "given_up":
            raise BrokerError("_TIMED_OUT")
        self._broker.commit(session)

    def _commit_later(self, session: ProducerSession) -> None:
        """Deliver the commit after its sender has timed out or died."""
        transaction = self._broker.transaction_of(session)
        delay_ms = self._network.scheduler.now_ms % 7 * 300.0

        def arrive() -> None:
            self._network.scheduler.sleep(delay_ms)
            if transaction is not None and self._broker.transaction_of(session) is transaction:
                try:
                    self._broker.commit(session)
                except BrokerError:
                    return  # no client waits for the response

        self._network.scheduler.spawn(Process("request"), arrive)


class JournalLink:
    """A journal as one process reaches it; see
    :class:`bridge.journals.ports.journal.JournalReader`.
    """

    def __init__(self, journal: JournalReader, network: NetworkModel) -> None:
        self._journal = journal
        self._network = network

    def attach(self, cursor: Cursor | None) -> Attached:
        return self._call(lambda: self._journal.attach(cursor))

    def read(self, position: Position, *, settle: bool) -> Page:
        return self._call(lambda: self._journal.read(position, settle=settle))

    def read_entity(
        self, persistence_id: str, first: int, last: int
    ) -> tuple[Sequence[JournalRow], bool]:
        return self._call(lambda: self._journal.read_entity(persistence_id, first, last))

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._call(lambda: self._journal.renew_witness(committed))

    def interrupt(self) -> None:
        pass

    def close(self) -> None:
        self._journal.close()

    def _call[T](self, effect: Callable[[], T]) -> T:
        return self._network.query(effect)


class GapsLink(MemoryGaps):
    """A journal that needs several queries per page; writers run in between."""

    def __init__(
        self, database: SimDatabase, network: NetworkModel, token: Callable[[], str], shard: int
    ) -> None:
        super().__init__("shop", "orders", database, token, shard)
        self._network = network

    def take_fence(self) -> MemoryFence:
        self._network.travel()
        return _HorizonLink(self._database, self._network)


class _FeedLink(MemoryFeed):
    """A change feed whose resume token is sometimes lost; writers run between reads."""

    def __init__(self, database: MemoryDatabase, network: NetworkModel) -> None:
        super().__init__(database)
        self._network = network

    def read(self, after: str, limits: PageLimits) -> FeedRead | FeedLost:
        answer = super().read(after, limits)
        self._network.travel()
        return FeedLost("it has moved on") if self._network.hits("lost_answer") else answer


class _DeletionsLink(MemoryDeletions):
    """Recorded deletions; writers run between this read and that of the events."""

    def __init__(self, database: MemoryDatabase, network: NetworkModel) -> None:
        super().__init__(database)
        self._network = network

    def read(self, persistence_ids: Sequence[str]) -> DeletionsRead:
        self._network.travel()
        return super().read(persistence_ids)


class StoreLink(MemoryUnorderedStore):
    """An unordered store with a lagging index; writers run between requests.

    Of ten events one is never in the index, and three only after a while.
    """

    def __init__(
        self,
        database: SimDatabase,
        network: NetworkModel,
        token: Callable[[], str],
        shard: int,
        *,
        fed: bool,
        deletes: bool,
    ) -> None:
        super().__init__(
            "shop",
            "orders",
            database,
            lambda: STORE_BEGAN_MS + int(network.scheduler.now_ms),
            indexes=self._indexes,
            feed=_FeedLink(database, network) if fed else None,
            deletions=_DeletionsLink(database, network) if deletes else None,
            token=token,
            shard=shard,
        )
        self._network = network

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        self._network.travel()
        return super().index(after, until_ms, limit)

    def entities(self, after: str) -> EntitiesListed:
        self._network.travel()
        return super().entities(after)

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        self._network.travel()
        return super().read(ranges, limits, thorough=thorough)

    def _indexes(self, row: JournalRow) -> bool:
        luck = number_of(row) % 10
        age_ms = self.now_ms() - row.timestamp_ms
        return luck > 3 or (luck > 0 and age_ms > luck * 1_500)


class _HorizonLink(MemoryFence):
    """A transaction horizon whose check takes several queries."""

    def __init__(self, database: MemoryDatabase, network: NetworkModel) -> None:
        super().__init__(database)
        self._network = network

    def has_passed(self) -> bool:
        self._network.travel(legs=20)
        return super().has_passed()
