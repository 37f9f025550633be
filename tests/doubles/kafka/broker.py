"""An in-memory broker with the failure semantics of Kafka; `adapters` has its clients.

It models fencing by transactional id, ``read_committed`` visibility, the last stable offset,
transaction time-outs, topic ids, size limits, lost commit responses, and leaderless partitions that
miss their transaction markers. Time passes only through `advance`.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from threading import RLock

from bridge.records.headers import Header
from bridge.records.outbound import OutboundRecord, exact_size
from bridge.records.topic_facts import TopicFacts

__all__ = [
    "BrokerError",
    "LostResponse",
    "MemoryBroker",
    "MemoryTopic",
    "ProducerSession",
    "StoredRecord",
]

_FOREVER = 2**63 - 1


class BrokerError(Exception):
    """An error response; `name` is the error's name in the Kafka protocol."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.name = name


class LostResponse(Enum):
    """The real outcome of a commit whose response is lost."""

    COMMITTED = auto()
    NOT_COMMITTED = auto()


class _Outcome(Enum):
    OPEN = auto()
    COMMITTED = auto()
    ABORTED = auto()


@dataclass(slots=True)
class _Transaction:
    began_ms: float
    outcome: _Outcome = _Outcome.OPEN
    touched: list[_Partition] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class StoredRecord:
    """A record as a consumer gets it."""

    offset: int
    partition: int
    key: bytes | None
    value: bytes | None
    timestamp_ms: int
    headers: tuple[Header, ...]


@dataclass(slots=True)
class _Partition:
    """A partition's log; `undecided` holds the transactions without a marker, with owners."""

    log: list[tuple[_Transaction | None, StoredRecord | None]] = field(default_factory=list)
    has_leader: bool = True
    undecided: list[tuple[_Owner, _Transaction]] = field(default_factory=list)

    @property
    def stable(self) -> int:
        """The last stable offset: where the first open transaction begins."""
        for offset, (transaction, _) in enumerate(self.log):
            if transaction is not None and transaction.outcome is _Outcome.OPEN:
                return offset
        return len(self.log)

    def committed(self) -> Iterator[StoredRecord]:
        """Yield the records that a ``read_committed`` consumer receives."""
        for transaction, record in self.log[: self.stable]:
            hidden = transaction is not None and transaction.outcome is _Outcome.ABORTED
            if record is not None and not hidden:
                yield record

    def append(self, transaction: _Transaction | None, record: OutboundRecord) -> int:
        """Append a record, and return its offset."""
        _, partition, key, value, timestamp_ms, headers = record
        stored = StoredRecord(len(self.log), partition, key, value, timestamp_ms, tuple(headers))
        self.log.append((transaction, stored))
        return stored.offset

    def mark(self, owner: _Owner, outcome: _Outcome) -> None:
        """Write a transaction marker. It also decides the owner's transactions without one."""
        for producer, transaction in self.undecided:
            if producer is owner:
                transaction.outcome = outcome
        self.undecided = [entry for entry in self.undecided if entry[0] is not owner]
        self.log.append((None, None))  # the marker takes an offset, too

    def leave_open(self, owner: _Owner, ended: _Transaction) -> None:
        """Leave the transaction open here: there is no leader to write its marker, and no retry."""
        left = _Transaction(ended.began_ms)
        self.undecided.append((owner, left))
        self.log = [(left if writer is ended else writer, record) for writer, record in self.log]


@dataclass(slots=True)
class MemoryTopic:
    """A topic: its facts and its partitions' logs."""

    facts: TopicFacts
    partitions: list[_Partition]


@dataclass(slots=True, eq=False)
class _Owner:
    """The coordinator's state for one transactional id."""

    epoch: int = 0
    transaction: _Transaction | None = None


@dataclass(frozen=True, slots=True)
class ProducerSession:
    """A producer's transactional id and epoch; valid until the next `init` of that id."""

    transactional_id: str
    epoch: int


class MemoryBroker:
    """Topics and transactions of a cluster.

    Attributes:
        reachable: False: every call fails as if all brokers were down.
    """

    def __init__(self, transaction_timeout_ms: float = 15_000) -> None:
        self.reachable = True
        self._timeout_ms = transaction_timeout_ms
        self._now_ms = 0.0
        self._lock = RLock()
        self._topics: dict[str, MemoryTopic] = {}
        self._topics_created = 0
        self._owners: dict[str, _Owner] = {}
        self._lost_responses: list[LostResponse] = []

    # --- fault injection for tests ---

    def advance(self, ms: float) -> None:
        """Let time pass; transactions that took too long are aborted and their owners fenced."""
        with self._lock:
            self._now_ms += ms
            for owner in self._owners.values():
                open_ = owner.transaction
                if open_ is not None and self._now_ms - open_.began_ms >= self._timeout_ms:
                    self._finish(owner, _Outcome.ABORTED)
                    owner.epoch += 1

    def lose_next_commit(self, happened: LostResponse) -> None:
        """Lose the response to the next commit."""
        self._lost_responses.append(happened)

    def delete_topic(self, name: str) -> None:
        """Delete a topic with its records; one of the same name will have another id."""
        self._topics.pop(name, None)

    def lead(self, topic: str, partition: int, *, led: bool) -> None:
        """Give a partition a leader, or take it away."""
        self._topics[topic].partitions[partition].has_leader = led

    # --- topics -----------------------------------------------------------------------------

    def create_topic(self, name: str, partitions: int, settings: Mapping[str, str]) -> None:
        """Create a topic; `settings` as Kafka names them."""
        with self._lock:
            self.require_reachable()
            if name in self._topics:
                raise BrokerError("TOPIC_ALREADY_EXISTS")
            self._topics_created += 1
            facts = TopicFacts(
                name=name,
                topic_id=f"topic-{self._topics_created}",
                partitions=partitions,
                max_message_bytes=int(settings.get("max.message.bytes", 1_048_588)),
                retention_ms=int(settings.get("retention.ms", 604_800_000)),
                timestamp_before_max_ms=_FOREVER,
                timestamp_after_max_ms=int(
                    settings.get("message.timestamp.after.max.ms", 3_600_000)
                ),
                append_time=False,
                cleanup_policy=settings.get("cleanup.policy", "delete"),
            )
            self._topics[name] = MemoryTopic(facts, [_Partition() for _ in range(partitions)])

    def topics(self) -> Mapping[str, MemoryTopic]:
        """Return all topics by name."""
        self.require_reachable()
        return self._topics

    def end(self, topic: str, partition: int) -> int:
        """Return a partition's high watermark."""
        return len(self._partition(topic, partition).log)

    def stable(self, topic: str, partition: int) -> int:
        """Return a partition's last stable offset."""
        return self._partition(topic, partition).stable

    def ends(self, places: Iterable[tuple[str, int]]) -> dict[tuple[str, int], tuple[int, int]]:
        """Return last stable offset and high watermark of the partitions that exist."""
        with self._lock:
            self.require_reachable()
            known = [(topic, p) for topic, p in places if topic in self._topics]
            found = {tp: self._partition(*tp) for tp in known}
            return {tp: (log.stable, len(log.log)) for tp, log in found.items()}

    def committed(self, topic: str, partition: int) -> list[StoredRecord]:
        """Return the records that a ``read_committed`` consumer receives."""
        with self._lock:
            return list(self._partition(topic, partition).committed())

    def written(self, topic: str, partition: int) -> list[StoredRecord]:
        """Return the records that a ``read_uncommitted`` consumer receives."""
        with self._lock:
            log = self._partition(topic, partition).log
            return [record for _, record in log if record is not None]

    # --- transactions -----------------------------------------------------------------------

    def init(self, transactional_id: str) -> ProducerSession:
        """Fence all earlier producers of this id; their open transaction is aborted."""
        with self._lock:
            self.require_reachable()
            owner = self._owners.setdefault(transactional_id, _Owner())
            self._finish(owner, _Outcome.ABORTED)
            owner.epoch += 1
            return ProducerSession(transactional_id, owner.epoch)

    def begin(self, session: ProducerSession) -> None:
        """Begin a transaction. As in Kafka, this does not contact the coordinator."""
        owner = self._owners[session.transactional_id]
        if owner.epoch == session.epoch:
            owner.transaction = _Transaction(self._now_ms)

    def produce(self, session: ProducerSession, record: OutboundRecord) -> int:
        """Append a record inside the session's transaction, and return its offset."""
        with self._lock:
            transaction = self._open_transaction(session)
            facts = self._topic(record.topic).facts
            if exact_size(record) > facts.max_message_bytes:
                raise BrokerError("MSG_SIZE_TOO_LARGE")
            log = self._partition(record.topic, record.partition)
            transaction.touched.append(log)
            return log.append(transaction, record)

    def append(self, record: OutboundRecord) -> int:
        """Append a record outside any transaction, and return its offset."""
        with self._lock:
            return self._partition(record.topic, record.partition).append(None, record)

    def commit(self, session: ProducerSession) -> None:
        """Commit the session's transaction."""
        with self._lock:
            self._open_transaction(session)
            owner = self._owners[session.transactional_id]
            if not self._lost_responses:
                self._finish(owner, _Outcome.COMMITTED)
                return
            if self._lost_responses.pop(0) is LostResponse.COMMITTED:
                self._finish(owner, _Outcome.COMMITTED)
            raise BrokerError("_TIMED_OUT")

    def abort(self, session: ProducerSession) -> None:
        """Abort the session's transaction, unless the session is fenced or the broker is down."""
        with self._lock:
            owner = self._owners[session.transactional_id]
            if self.reachable and owner.epoch == session.epoch:
                self._finish(owner, _Outcome.ABORTED)

    def require_reachable(self) -> None:
        """Raise BrokerError when the brokers are down."""
        if not self.reachable:
            raise BrokerError("_ALL_BROKERS_DOWN")

    def _open_transaction(self, session: ProducerSession) -> _Transaction:
        self.require_reachable()
        owner = self._owners[session.transactional_id]
        if owner.epoch != session.epoch:
            raise BrokerError("_FENCED")
        if owner.transaction is None:
            raise BrokerError("INVALID_TXN_STATE")
        return owner.transaction

    def _finish(self, owner: _Owner, outcome: _Outcome) -> None:
        transaction, owner.transaction = owner.transaction, None
        if transaction is None:
            return
        transaction.outcome = outcome
        for partition in {id(log): log for log in transaction.touched}.values():
            if partition.has_leader:
                partition.mark(owner, outcome)
            else:
                partition.leave_open(owner, transaction)

    def _topic(self, name: str) -> MemoryTopic:
        self.require_reachable()
        topic = self._topics.get(name)
        if topic is None:
            raise BrokerError("UNKNOWN_TOPIC_OR_PART")
        return topic

    def _partition(self, topic: str, partition: int) -> _Partition:
        partitions = self._topic(topic).partitions
        if not 0 <= partition < len(partitions):
            raise BrokerError("UNKNOWN_TOPIC_OR_PART")
        if not partitions[partition].has_leader:
            raise BrokerError("LEADER_NOT_AVAILABLE")
        return partitions[partition]
