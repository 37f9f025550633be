"""Kafka's transaction protocol: add the partitions, write the batches, and end the transaction.

A request is repeated only if it was not sent, or after one of the refusals below. Any other error,
and a missing response, raises `KafkaException`, after which the producer must be dropped. So no
request is ever overtaken by a later one of the same epoch.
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
from bridge.kafka.produce.bulk.batches import RecordBatch
from bridge.kafka.produce.bulk.connections import Address, Connections, NotSentError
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
_REQUEST_BYTES = 8_388_608
"""A request takes no further batch beyond this size; brokers allow 100 MiB."""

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

    Attributes:
        waiting_for: the cause of the last retry of the running call, if any.
        replicas: the partitions as the last metadata has described them.
        in_transaction: partitions were added, and no request to end the transaction was sent.
    """

    def __init__(self, settings: KafkaSettings, transactional_id: str) -> None:
        self.connections = Connections(settings)
        self.waiting_for: str | None = None
        self.replicas: dict[PartitionId, Replicas] = {}
        self.in_transaction = False
        self._name = transactional_id
        parts = (address.rpartition(":") for address in settings.addresses)
        self._bootstrap = [Address(host.strip("[]"), int(port)) for host, _, port in parts]
        self._brokers: list[Address] = []
        self._queries = 0
        self._coordinator: Address | None = None
        self._leaders: dict[PartitionId, Address] = {}
        self._identity = (-1, -1)
        self._sequences: dict[PartitionId, int] = defaultdict(int)
        self._began_s = 0.0

    async def connect(self) -> None:
        """Wait until a broker responds."""
        await self._begin_call()
        await self._find_leaders(())

    async def init(self) -> None:
        """Get a new epoch, which fences all earlier producers and aborts their transaction."""
        await self._begin_call()
        request = InitProducerIdRequest(self._name, TRANSACTION_TIMEOUT_MS)
        response = await self._ask_coordinator(request, _only_error)
        self._identity = response.producer_id, response.producer_epoch

    async def write(
        self, batches: Mapping[PartitionId, list[RecordBatch]]
    ) -> dict[PartitionId, int]:
        """Open a transaction, and write batches; return the first offset in each partition."""
        await self._begin_call()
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
            for tp in waiting:
                by_leader[self._leaders[tp]].append(tp)
            requests = (self._produce(*led, waiting, offsets) for led in by_leader.items())
            # All responses are awaited, so that no batch is on its way during an abort.
            for outcome in await asyncio.gather(*requests, return_exceptions=True):
                if outcome is not None:
                    raise outcome
            if not waiting.keys() <= self._leaders.keys():
                await self._pause()
        return offsets

    async def end(self, *, commit: bool) -> None:
        """Commit or abort the transaction."""
        self.in_transaction = False
        await self._begin_call()
        await self._ask_coordinator(EndTxnRequest(self._name, *self._identity, commit), _only_error)

    async def _produce(
        self,
        leader: Address,
        partitions: Iterable[PartitionId],
        waiting: dict[PartitionId, list[RecordBatch]],
        offsets: dict[PartitionId, int],
    ) -> None:
        """Send each partition's last batch in `waiting`, and remove those that were written."""
        sent, size = dict[PartitionId, bytes](), 0
        for tp in partitions:
            sent[tp] = waiting[tp][-1].encode(*self._identity, self._sequences[tp])
            if (size := size + len(sent[tp])) >= _REQUEST_BYTES:
                break
        try:
            request = _ProduceRequest(self._name, sent.items())
            response = await self.connections.send(leader, request)
        except NotSentError as e:
            self.waiting_for = str(e)
            for tp in sent:
                del self._leaders[tp]
            return
        results = {(topic, one[0]): one[1:3] for topic, some in response.topics for one in some}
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
                response = await self.connections.send(address, request, coordinator=True)
            except NotSentError as e:
                self._coordinator, self.waiting_for = None, str(e)
            else:
                if not (errors := errors_of(response)):
                    return response
                for code, subject in errors.items():
                    self._refused(code, _COORDINATOR_REFUSALS, subject or self._name)
                if errors.keys() & _COORDINATOR_MOVED:
                    self._coordinator = None
            await self._pause()

    async def _find_coordinator(self) -> Address:
        while True:
            found = await self._query(FindCoordinatorRequest(self._name, _TRANSACTION_COORDINATOR))
            if not found.error_code:
                return Address(found.host, found.port)
            self._refused(found.error_code, _COORDINATOR_REFUSALS, self._name)
            await self._pause()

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
                (topic, one[1]): one[2:] for _, topic, _, some in found.topics for one in some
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
                await self._pause()

    async def _query(self, request: Any) -> Any:
        """Query the brokers in turns: one that is cut off from the controller has old metadata."""
        while True:
            self._queries += 1
            known = self._brokers or self._bootstrap
            first = self._queries % len(known)
            addresses = dict.fromkeys([*known[first:], *known[:first], *self._bootstrap])
            try:
                return await self.connections.query(list(addresses), request)
            except NotSentError as e:
                self.waiting_for = str(e)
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
