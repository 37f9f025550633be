"""In-memory implementations of the relay's Kafka ports, on a `MemoryBroker`."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from math import inf

from bridge.core.model.cursor import Cursor
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.rows import persistence_id_text
from bridge.core.relay.effects import Failed
from bridge.errors import BridgeError, OperatorError, UnavailableError
from bridge.kafka.admin.topic_settings import TAG_TOPIC_CONFIG
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.triage import triage
from bridge.kafka.produce.transactional import OffsetCheck
from bridge.records.cursor_codec import decode_cursor
from bridge.records.headers import Header
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import ParkedLedger
from bridge.records.published_heads import decode_head
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import collision_key
from tests.doubles.kafka.broker import BrokerError, MemoryBroker, ProducerSession

__all__ = [
    "MemoryCursorStore",
    "MemoryHeads",
    "MemoryParkedStore",
    "MemoryPublisher",
    "MemorySiblings",
    "MemoryTopics",
    "translated_errors",
]


class MemoryPublisher:
    """Transactions on a :class:`MemoryBroker`; see `TransactionalPublisher`.

    As there, a producer lives from `open` to its first failure.
    """

    def __init__(
        self,
        broker: MemoryBroker,
        transactional_id: str,
        cursor_topic: str,
        cursor_partition: int,
        cursor_key: bytes,
    ) -> None:
        self._broker = broker
        self._id = transactional_id
        self._cursor = (cursor_topic, cursor_partition, cursor_key)
        self._session: ProducerSession | None = None
        self._first_offsets: dict[PartitionId, int] = {}

    def open(self, batch_bytes: int) -> Failed | None:  # noqa: ARG002
        """Fence every earlier producer with this transactional id."""
        self.close()
        try:
            self._session = self._broker.init(self._id)
        except BrokerError as fault:
            return _failed(fault, f"opening the producer {self._id}")
        return None

    def begin(self) -> Failed | None:
        """Begin a transaction."""
        self._broker.begin(self._live())
        self._first_offsets = {}
        return None

    def send(self, records: Iterable[OutboundRecord]) -> Failed | None:
        """Append records, in order."""
        session = self._live()
        try:
            for record in records:
                self._produce(session, record)
        except BrokerError as fault:
            return self._abort(fault, "producing")
        return None

    def commit(
        self, cursor: bytes, headers: Sequence[Header] = (), check: OffsetCheck | None = None
    ) -> Failed | None:
        """Append the cursor and commit; after a failure the outcome is not known."""
        session = self._live()
        record = OutboundRecord(*self._cursor, cursor, 1, list(headers))
        try:
            self._produce(session, record)
        except BrokerError as fault:
            return self._abort(fault, "sending the cursor")
        if check is not None and (failure := check(self._first_offsets)):
            self.close()
            return failure
        try:
            self._broker.commit(session)
        except BrokerError as fault:
            self._session = None  # never aborted: it may have been committed
            return _failed(fault, "committing a transaction")
        return None

    def is_throttled(self) -> bool:
        """Return False: this broker has no quotas."""
        return False

    def abort_with(
        self, records: Iterable[OutboundRecord], check: OffsetCheck | None = None
    ) -> Failed | None:
        """Append records only to abort them, and drop the producer."""
        failure = self.begin() or self.send(records)
        if failure is None and check is not None:
            failure = check(self._first_offsets)
        self.close()
        return failure

    def close(self) -> None:
        """Drop the producer; an open transaction is aborted."""
        session, self._session = self._session, None
        if session is not None:
            self._broker.abort(session)

    def _produce(self, session: ProducerSession, record: OutboundRecord) -> None:
        offset = self._broker.produce(session, record)
        self._first_offsets.setdefault((record.topic, record.partition), offset)

    def _abort(self, fault: BrokerError, doing: str) -> Failed:
        self.close()
        return _failed(fault, doing)

    def _live(self) -> ProducerSession:
        if self._session is None:
            raise RuntimeError("the publisher is not open")
        return self._session


class MemoryCursorStore:
    """Reads the cursors of one shard; see `bridge.kafka.state.cursors.KafkaCursorStore`.

    It never waits: an open transaction at the end is an error at once.
    """

    def __init__(self, broker: MemoryBroker, topic: str, partition: int) -> None:
        self._broker = broker
        self._where = (topic, partition)
        self.read_ends: dict[PartitionId, int] = {}

    def latest(self) -> Cursor | None:
        """Return the last committed cursor; None only if none was ever committed.

        Raises:
            UnavailableError: the broker is unreachable, or a transaction is open.
            OperatorError: the cursor cannot be decoded.
        """
        with translated_errors("reading the cursor"):
            end, stable = self._broker.end(*self._where), self._broker.stable(*self._where)
            records = self._broker.committed(*self._where)
        values = [r.value for r in records if r.value is not None and r.offset < end]
        self.read_ends = {self._where: end}
        if end == 0:
            return None
        if stable < end:
            raise UnavailableError(
                f"{self._where}: an open transaction hides the records from offset {stable} on",
                "it ends by its time-out or an abort",
                code="kafka-open-transaction",
            )
        return decode_cursor(values[-1]) if values else None


class MemorySiblings:
    """The cursors of the other shards; see `bridge.kafka.state.cursors.KafkaSiblings`."""

    def __init__(self, broker: MemoryBroker, topic: str, shard: int, shards: int) -> None:
        others = (number for number in range(shards) if number != shard)
        self._stores = [MemoryCursorStore(broker, topic, number) for number in others]

    def any(self) -> Cursor | None:
        """Return the cursor of any other shard; raises as `MemoryCursorStore.latest` does."""
        found = (store.latest() for store in self._stores)
        return next((cursor for cursor in found if cursor is not None), None)


class MemoryParkedStore:
    """Reads one shard's parked entities; see `bridge.kafka.state.parked.KafkaParkedStore`.

    It never waits: an open transaction at the end is an error of `read` at once.
    """

    def __init__(self, broker: MemoryBroker, topic: str, partition: int) -> None:
        self._broker = broker
        self._where = (topic, partition)
        self.read_ends: dict[PartitionId, int] = {}

    def read(self) -> ParkedLedger:
        """Return the whole committed state.

        Raises:
            UnavailableError: the broker is unreachable, or a transaction is open.
            OperatorError: a record cannot be decoded.
        """
        with translated_errors("reading the parked entities"):
            end, stable = self._broker.end(*self._where), self._broker.stable(*self._where)
        if stable < end:
            raise UnavailableError(
                f"{self._where}: an open transaction hides the later records",
                "it ends by its time-out or an abort",
                code="kafka-open-transaction",
            )
        self.read_ends = {self._where: end}
        return self._ledger(end)

    def follow(self) -> ParkedLedger:
        """Return the visible state; unlike `read`, tolerate an open transaction."""
        return self._ledger(inf)

    def _ledger(self, end: float) -> ParkedLedger:
        ledger = ParkedLedger()
        with translated_errors("reading the parked entities"):
            records = self._broker.committed(*self._where)
        ledger.apply_all((record.key, record.value) for record in records if record.offset < end)
        return ledger


class MemoryHeads:
    """Published heads of some partitions; see `bridge.kafka.state.heads.KafkaHeads`.

    It never waits: an open transaction at the end is an error of `recall` at once.
    """

    def __init__(self, broker: MemoryBroker, topic: str, partitions: Sequence[int]) -> None:
        self._broker = broker
        self._tps = [(topic, partition) for partition in partitions]
        self._heads: dict[str, PublishedHead] = {}
        self._recalled_ends: dict[PartitionId, int] = {}

    def recall(self) -> None:
        """Load all committed heads; see :class:`bridge.journals.watermark.store.HeadsView`."""
        with translated_errors("reading the published heads"):
            found = {p: (self._broker.stable(*p), self._broker.end(*p)) for p in self._tps}
        if hidden := [tp for tp, (stable, end) in found.items() if stable < end]:
            raise UnavailableError(
                f"{hidden}: an open transaction hides the end", code="kafka-open-transaction"
            )
        ends = {tp: end for tp, (_, end) in found.items()}
        self._read(ends)
        self._recalled_ends = ends

    def take_recalled_ends(self) -> Mapping[PartitionId, int]:
        """Return, once, the end offsets up to which the last `recall` has read."""
        ends, self._recalled_ends = self._recalled_ends, {}
        return ends

    def follow(self) -> None:
        self._read({})

    def _read(self, ends: Mapping[PartitionId, int]) -> None:
        found: dict[str, PublishedHead] = {}
        with translated_errors("reading the published heads"):
            for tp in self._tps:
                for record in self._broker.committed(*tp):
                    if record.offset >= ends.get(tp, inf):
                        break
                    key, value = record.key or b"", record.value or b""
                    found[persistence_id_text(key)] = decode_head(value)
        self._heads = found

    def of(self, persistence_ids: Sequence[str]) -> Mapping[str, PublishedHead]:
        return {pid: self._heads[pid] for pid in persistence_ids if pid in self._heads}

    def close(self) -> None:
        self._heads = {}


class MemoryTopics:
    """Topic administration of a :class:`MemoryBroker`; see `KafkaTopics`."""

    def __init__(self, broker: MemoryBroker, partitions: int) -> None:
        self._broker = broker
        self._partitions = partitions

    def ensure(self, names: Iterable[str]) -> dict[str, TopicFacts]:
        """Create the missing topics, and return the facts of all."""
        wanted = list(names)
        with translated_errors("creating topics"):
            forms = {collision_key(name): name for name in self._broker.topics()}
            for name in wanted:
                other = forms.setdefault(collision_key(name), name)
                if other != name:
                    raise OperatorError(
                        f"topics {name} and {other} differ only in '.' and '_'",
                        code="topic-collision",
                    )
                if name not in self._broker.topics():
                    self._broker.create_topic(name, self._partitions, TAG_TOPIC_CONFIG)
        return self.facts(wanted)

    def facts(self, names: Iterable[str]) -> dict[str, TopicFacts]:
        """Return the facts of the topics that exist."""
        with translated_errors("describing topics"):
            topics = self._broker.topics()
        return {name: topics[name].facts for name in names if name in topics}

    def existing(self) -> list[str]:
        """Return the names of all topics."""
        with translated_errors("listing topics"):
            return sorted(self._broker.topics())

    def first_with_records(self, names: Iterable[str]) -> str | None:
        """Return one of these topics that holds, or once held, a record."""
        found = self.facts(names)
        with translated_errors("checking for records"):
            used = (
                name
                for name, facts in found.items()
                if any(self._broker.end(name, number) for number in range(facts.partitions))
            )
            return next(used, None)


@contextmanager
def translated_errors(doing: str) -> Iterator[None]:
    """Raise a `BrokerError` as the `UnavailableError` that the real adapters raise."""
    try:
        yield
    except BrokerError as fault:
        raise _error(fault, doing) from fault


def _failed(fault: BrokerError, doing: str) -> Failed:
    return Failed(triage(fault.name), _error(fault, doing))


def _error(fault: BrokerError, doing: str) -> BridgeError:
    return UnavailableError(
        f"memory broker: {doing}: {fault.name}",
        "check the memory broker's state",
        code="kafka-unavailable",
    )
