"""Kafka's transaction protocol: add the partitions, write the batches, and end the transaction.

A request is repeated only if it was not sent, or after one of the refusals below. Any other error,
and a missing response, raises `KafkaException`, after which the producer must be dropped. So no
request is ever overtaken by a later one of the same epoch.

A broker that is cut off from the controller goes on naming itself as leader and coordinator. So a
producer queries one broker until an answer proves wrong, and then the next. Its successor starts
with the next broker too.
"""

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Any

from aiokafka.protocol.api import Request
from aiokafka.protocol.coordination import FindCoordinatorRequest
from aiokafka.protocol.metadata import MetadataRequest
from aiokafka.protocol.produce import ProduceRequest_v7
from aiokafka.protocol.transaction import (
    AddPartitionsToTxnRequest,
    EndTxnRequest,
    InitProducerIdRequest,
)
from confluent_kafka import KafkaError, KafkaException

from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import (
    METADATA_PROPAGATION_MS,
    TRANSACTION_TIMEOUT_MS,
    KafkaSettings,
)
from bridge.kafka.client.throttling import Throttling
from bridge.kafka.produce.bulk.batches import RecordBatch
from bridge.kafka.produce.bulk.connections import (
    COORDINATOR,
    Address,
    Connections,
    NotSentError,
    rotated,
)
from bridge.kafka.produce.diagnostics import Replicas

__all__ = ["TransactionalProducer"]

_UNKNOWN_TOPIC = KafkaError.UNKNOWN_TOPIC_OR_PART
_NOT_ATTEMPTED = KafkaError.OPERATION_NOT_ATTEMPTED
_COORDINATOR_MOVED = frozenset({KafkaError.COORDINATOR_NOT_AVAILABLE, KafkaError.NOT_COORDINATOR})
_COORDINATOR_REFUSALS = _COORDINATOR_MOVED | {
    KafkaError.COORDINATOR_LOAD_IN_PROGRESS,
    KafkaError.CONCURRENT_TRANSACTIONS,  # the markers of the last transaction are being written
    _UNKNOWN_TOPIC,
}
_LEADER_REFUSALS = frozenset(
    {
        _UNKNOWN_TOPIC,
        KafkaError.LEADER_NOT_AVAILABLE,
        # A leader that was deposed during the request may have passed the batch on. Its successor
        # then knows the sequence number, and acknowledges the batch without writing it again.
        KafkaError.NOT_LEADER_FOR_PARTITION,
        KafkaError.NOT_ENOUGH_REPLICAS,  # also if the leader cannot verify the transaction yet
    }
)

_SEQUENCES = 2**31
"""Sequence numbers start at 0 again after the largest 32-bit integer."""

_TRANSACTION_COORDINATOR = 1
_ALL_REPLICAS = -1
_REPLICATION_MS = 10_000
_REQUEST_BYTES = 990_000
"""Only a single batch makes a request larger, as with librdkafka. A broker may limit requests to
about 1 MB, as Azure Event Hubs does, and then just closes the connection."""

_PARTITION_BYTES = 14
"""The most that a partition adds to a request, besides its batch and its topic's name."""

_REQUESTS_PER_BROKER = 16
"""Enough to send 8 MB at once. A broker serves a connection's requests in turn, so each has its own
connection, which is opened when it is first needed."""

_MIN_PAUSE_S, _MAX_PAUSE_S = 0.001, 0.1


class _ProduceRequest(Request[ProduceRequest_v7]):  # type: ignore[misc]
    """Only the first version that allows zstd; older brokers lack transaction verification."""

    API_KEY = ProduceRequest_v7.API_KEY

    def __init__(self, transactional_id: str, batches: Iterable[tuple[PartitionId, bytes]]) -> None:
        topics = _by_topic((topic, (number, data)) for (topic, number), data in batches)
        self._values = (transactional_id, _ALL_REPLICAS, _REPLICATION_MS, topics)

    def build(self, request_struct_class: Any) -> Any:
        return request_struct_class(*self._values)


class TransactionalProducer:
    """One producer id and epoch. Its methods retry for ever, so the caller limits their time.

    Args:
        turn: selects the broker to query first.

    Attributes:
        waiting_for: the cause of the last retry of the running call, if any.
        replicas: the partitions that metadata has described since the last `write` began.
        unanswered: the broker of each request with batches that has had no response.
        in_transaction: partitions were added, and no request to end the transaction was sent.
    """

    def __init__(
        self, settings: KafkaSettings, transactional_id: str, turn: int, throttling: Throttling
    ) -> None:
        self.connections = Connections(settings, throttling)
        self.waiting_for: str | None = None
        self.replicas: dict[PartitionId, Replicas] = {}
        self.unanswered: list[Address] = []
        self.in_transaction = False
        self._name = transactional_id
        parts = (address.rpartition(":") for address in settings.known_addresses)
        self._bootstrap = [Address(host.strip("[]"), int(port)) for host, _, port in parts]
        self._brokers: list[Address] = []
        self._turn = turn
        self._coordinator: Address | None = None
        self._leaders: dict[PartitionId, Address] = {}
        self._identity = (-1, -1)
        self._sequences: dict[PartitionId, int] = defaultdict(int)
        self._began_s = 0.0

    async def connect(self) -> None:
        """Wait until a broker responds at the address that the cluster advertises for it."""
        await self._begin_call()
        await self._find_leaders(())
        await self._query(MetadataRequest([], allow_auto_topic_creation=False), bootstrap=False)

    async def init(self) -> None:
        """Get a new epoch, which fences all earlier producers and aborts their transaction."""
        await self._begin_call()
        await self._find_leaders(())  # the bootstrap servers may all be cut off
        request = InitProducerIdRequest(self._name, TRANSACTION_TIMEOUT_MS)
        response = await self._ask_coordinator(request, _only_error)
        self._identity = response.producer_id, response.producer_epoch

    async def write(
        self, batches: Mapping[PartitionId, list[RecordBatch]], last: PartitionId
    ) -> dict[PartitionId, int]:
        """Open a transaction, and write batches; return the first offset in each partition.

        Args:
            last: waits for the last round of requests. Recovery does not search for the records of
                a transaction that has timed out before its cursor was written.
        """
        await self._begin_call()
        self.replicas = {}
        await self._find_leaders(batches)
        topics = _by_topic(batches)
        request = AddPartitionsToTxnRequest(self._name, *self._identity, topics)
        await self._ask_coordinator(request, _partition_errors)
        self.in_transaction = True
        waiting, offsets = (
            {tp: some[::-1] for tp, some in batches.items()},
            dict[PartitionId, int](),
        )
        while waiting:
            await self._find_leaders(waiting)
            by_leader = defaultdict(list)
            is_last_round = all(len(some) == 1 for tp, some in waiting.items() if tp != last)
            for tp in waiting:
                if tp != last or is_last_round:
                    by_leader[self._leaders[tp]].append(tp)
            requests = [
                self._produce(leader, number, partitions, waiting, offsets)
                for leader, led in by_leader.items()
                for number, partitions in enumerate(_requests({tp: waiting[tp][-1] for tp in led}))
            ]
            # All responses are awaited, so that no batch is on its way during an abort.
            for outcome in await asyncio.gather(*requests, return_exceptions=True):
                if outcome is not None:
                    raise outcome
            if not waiting.keys() <= self._leaders.keys():
                await self._turn_to_next_broker()
        return offsets

    async def refresh_replicas(self, partitions: Collection[PartitionId]) -> None:
        """Describe the partitions again, in `replicas`."""
        await self._begin_call()
        self._leaders.clear()
        await self._find_leaders(partitions)

    async def end(self, *, commit: bool) -> None:
        """Commit or abort the transaction."""
        self.in_transaction = False
        await self._begin_call()
        await self._ask_coordinator(EndTxnRequest(self._name, *self._identity, commit), _only_error)

    async def _produce(
        self,
        leader: Address,
        connection: int,
        partitions: Iterable[PartitionId],
        waiting: dict[PartitionId, list[RecordBatch]],
        offsets: dict[PartitionId, int],
    ) -> None:
        """Send each partition's last batch in `waiting`, and remove those that were written."""
        sent = {
            tp: waiting[tp][-1].encode(*self._identity, self._sequences[tp]) for tp in partitions
        }
        request = _ProduceRequest(self._name, sent.items())
        self.unanswered.append(leader)
        try:
            response = await self.connections.send(leader, request, connection)
        except NotSentError as e:
            self.unanswered.remove(leader)
            self.waiting_for = str(e)
            for tp in sent:
                del self._leaders[tp]
            return
        self.unanswered.remove(leader)
        results = {
            (topic, record[0]): record[1:3] for topic, some in response.topics for record in some
        }
        for tp in sent:
            code, offset = results.get(tp, (KafkaError._BAD_MSG, -1))
            if code:
                self._refused(code, _LEADER_REFUSALS, f"{tp[0]}[{tp[1]}]")
                del self._leaders[tp]
                continue
            offsets.setdefault(tp, offset)
            self._sequences[tp] = (self._sequences[tp] + waiting[tp].pop().size) % _SEQUENCES
            if not waiting[tp]:
                del waiting[tp]

    async def _ask_coordinator(
        self, request: Any, errors_of: Callable[[Any], Mapping[int, str]]
    ) -> Any:
        while True:
            try:
                self._coordinator = address = self._coordinator or await self._find_coordinator()
                response = await self.connections.send(address, request, COORDINATOR)
            except NotSentError as e:
                self._coordinator, self.waiting_for = None, str(e)
            else:
                if not (errors := errors_of(response)):
                    return response
                for code, subject in errors.items():
                    self._refused(code, _COORDINATOR_REFUSALS, subject or self._name)
                if errors.keys() & _COORDINATOR_MOVED:
                    self._coordinator = None
            await (self._pause() if self._coordinator else self._turn_to_next_broker())

    async def _find_coordinator(self) -> Address:
        while True:
            found = await self._query(FindCoordinatorRequest(self._name, _TRANSACTION_COORDINATOR))
            if not found.error_code:
                return Address(found.host, found.port)
            self._refused(found.error_code, _COORDINATOR_REFUSALS, self._name)
            await self._turn_to_next_broker()

    async def _find_leaders(self, partitions: Collection[PartitionId]) -> None:
        while (
            missing := [tp for tp in partitions if tp not in self._leaders]
        ) or not self._brokers:
            topics = sorted({topic for topic, _ in missing})
            found = await self._query(MetadataRequest(topics, allow_auto_topic_creation=False))
            brokers = {node: Address(host, port) for node, host, port, *_ in found.brokers}
            self._brokers = list(brokers.values())
            codes = {topic: code for code, topic, *_ in found.topics}
            described = {
                (topic, record[1]): record[2:]
                for _, topic, _, some in found.topics
                for record in some
            }
            for tp in missing:
                if tp not in described:
                    self.replicas.pop(tp, None)
                    self._refused(codes.get(tp[0]) or _UNKNOWN_TOPIC, _LEADER_REFUSALS, tp[0])
                    continue
                leader, replicas, in_sync, *_ = described[tp]
                self.replicas[tp] = Replicas(leader in brokers, len(in_sync), len(replicas))
                if leader in brokers:
                    self._leaders[tp] = brokers[leader]
            if not brokers or not all(tp in self._leaders for tp in missing):
                await self._turn_to_next_broker()

    async def _query(self, request: Any, *, bootstrap: bool = True) -> Any:
        """Return the response of the broker whose turn it is, or else of any other."""
        while True:
            addresses = rotated(self._brokers + (self._bootstrap if bootstrap else []), self._turn)
            try:
                return await self.connections.query(addresses, request)
            except NotSentError as e:
                self.waiting_for = str(e)
            await self._turn_to_next_broker()

    async def _turn_to_next_broker(self) -> None:
        self._turn += 1
        await self._pause()

    async def _begin_call(self) -> None:
        self._began_s, self.waiting_for = time.monotonic(), None
        await self.connections.drop_closed()

    def _refused(self, code: int, repeatable: Collection[int], subject: str) -> None:
        """Note a refusal, or raise it if the request must not be repeated."""
        self.waiting_for = text = f"{subject}: {KafkaError(code).str()}"
        is_old = (time.monotonic() - self._began_s) * 1000 > METADATA_PROPAGATION_MS
        if code not in repeatable or (code == _UNKNOWN_TOPIC and is_old):
            raise KafkaException(KafkaError(code, text))

    async def _pause(self) -> None:
        """Wait for a quarter of the time so far, so that a short refusal costs little."""
        waited_s = time.monotonic() - self._began_s
        await asyncio.sleep(min(_MAX_PAUSE_S, max(_MIN_PAUSE_S, waited_s / 4)))


def _requests(batches: Mapping[PartitionId, RecordBatch]) -> list[list[PartitionId]]:
    """Divide a broker's partitions among requests; those left over wait for the next round."""
    requests: list[list[PartitionId]] = []
    room = 0
    for tp, batch in batches.items():
        if (size := batch.encoded_bytes + len(tp[0]) + _PARTITION_BYTES) > room:
            if len(requests) == _REQUESTS_PER_BROKER:
                break
            requests.append([])
            room = _REQUEST_BYTES
        requests[-1].append(tp)
        room -= size
    return requests


def _by_topic(pairs: Iterable[tuple[str, Any]]) -> list[tuple[str, list[Any]]]:
    grouped = defaultdict(list)
    for topic, value in pairs:
        grouped[topic].append(value)
    return list(grouped.items())


def _only_error(response: Any) -> Mapping[int, str]:
    return {response.error_code: ""} if response.error_code else {}


def _partition_errors(response: Any) -> Mapping[int, str]:
    """Return a topic for each error, without the error that only says that another has one."""
    found = {code: topic for topic, some in response.errors for _, code in some if code}
    causes = {code: topic for code, topic in found.items() if code != _NOT_ATTEMPTED}
    return causes or found
