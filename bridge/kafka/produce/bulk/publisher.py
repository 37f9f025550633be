"""The bulk publisher: collects a transaction in memory, and sends it when it ends."""

import asyncio
import random
from collections.abc import Coroutine, Iterable, Set
from contextlib import suppress
from itertools import count
from typing import Any

from confluent_kafka import KafkaError, KafkaException

from bridge.core.relay.effects import Failed, Verdict
from bridge.errors import UnavailableError
from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.errors import to_bridge_error, to_failure
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.client.settings import BATCH_SHARE, KafkaSettings
from bridge.kafka.produce.bulk.batches import PendingRecords, compression_of
from bridge.kafka.produce.bulk.connections import RotatingLoop
from bridge.kafka.produce.bulk.producer import TransactionalProducer
from bridge.kafka.produce.diagnostics import METADATA_TIMEOUT_S, undelivered_error
from bridge.kafka.produce.transactional import OffsetCheck, TransactionalPublisher
from bridge.records.outbound import OutboundRecord

__all__ = ["BulkPublisher"]


_FIRST_TURNS = 1_000_000

_TIME_OUTS = frozenset({KafkaError._TIMED_OUT, KafkaError.REQUEST_TIMED_OUT})
"""The producer has given up waiting for a leader, or a leader for its followers."""


class BulkPublisher(TransactionalPublisher):
    """Runs an event loop on the calling thread, and only during a call.

    Between two calls no transaction is open on the brokers.
    """

    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        super().__init__(*arguments, **keywords)
        self._compression = compression_of(self._settings.properties)
        self._session: _Session | None = None
        self._pending = PendingRecords()
        self._batch_bytes = 0
        self._turns = count(random.randrange(_FIRST_TURNS))

    def warm(self, batch_bytes: int) -> None:  # noqa: ARG002
        """Check that a broker responds. Connecting is too quick to keep connections for."""
        session = self._new_session()
        try:
            session.run(session.producer.connect(), self.WARM_TIMEOUT_S, self._settings)
        except KafkaException as e:
            raise to_bridge_error(e, f"connecting the producer {self._id}") from e
        finally:
            session.close()

    def begin(self) -> Failed | None:
        self._live()
        self._pending = PendingRecords()
        return None

    def send(self, records: Iterable[OutboundRecord]) -> Failed | None:
        self._live()
        self._pending.add(records)
        return None

    def abort_with(
        self, records: Iterable[OutboundRecord], check: OffsetCheck | None = None
    ) -> Failed | None:
        failure = self.begin() or self.send(records) or self._deliver(check)
        failure = failure or self._end(commit=False)
        self.close()
        return failure

    def close(self) -> None:
        session, self._session, self._pending = self._session, None, PendingRecords()
        if session is not None:
            session.close()

    def _open(self, batch_bytes: int) -> None:
        self._batch_bytes = int(batch_bytes * BATCH_SHARE)
        self._session = session = self._new_session()
        session.run(session.producer.init(), self.INIT_TIMEOUT_S, self._settings)

    def _deliver(self, check: OffsetCheck | None) -> Failed | None:
        session, records = self._live(), len(self._pending)
        batches = self._pending.batches(self._batch_bytes, self._compression)
        self._pending = PendingRecords()
        try:
            writing = session.producer.write(batches, last=self._cursor_place[:2])
            offsets = session.run(writing, self.FLUSH_TIMEOUT_S)
        except KafkaException as e:
            if e.args[0].code() not in _TIME_OUTS:
                return self._abort(to_failure(e, "delivering records"))
            error = session.explain_time_out(records, batches.keys())
            return self._abort(Failed(Verdict.NEW_PRODUCER, error))
        failure = check(offsets) if check else None
        return failure and self._abort(failure)

    def _commit(self) -> Failed | None:
        if failure := self._end(commit=True):
            self.close()  # it may be committed, so it must not be aborted
        return failure

    def _end(self, *, commit: bool) -> Failed | None:
        session = self._live()
        limit_s = self.COMMIT_DEADLINE_S if commit else self.ABORT_TIMEOUT_S
        try:
            session.run(session.producer.end(commit=commit), limit_s)
        except KafkaException as e:
            return to_failure(e, f"{'committing' if commit else 'aborting'} a transaction")
        return None

    def _abort(self, failure: Failed) -> Failed:
        """Abort as a best effort, and close. The next producer's init aborts anything left open."""
        producer = self._live().producer
        # An abort must not overtake a batch. An init may: it makes the batch's epoch invalid.
        may_abort = producer.in_transaction and not producer.unanswered
        if may_abort and failure.verdict is not Verdict.FENCED:
            self._end(commit=False)
        self.close()
        return failure

    def _new_session(self) -> _Session:
        turn = next(self._turns)
        producer = TransactionalProducer(self._settings, self._id, turn, self._throttling)
        return _Session(producer, turn)

    def _live(self) -> _Session:
        if self._session is None:
            raise RuntimeError("the publisher is not open")
        return self._session


class _Session:
    """A producer and its event loop."""

    def __init__(self, producer: TransactionalProducer, turn: int) -> None:
        self.producer = producer
        self._loop = RotatingLoop(turn)

    @property
    def delay(self) -> str:
        """Why the last call has not ended."""
        if silent := sorted({str(broker) for broker in self.producer.unanswered}):
            return f"no response from broker {', '.join(silent)}"
        return self.producer.waiting_for or "no response"

    def explain_time_out(self, records: int, partitions: Set[PartitionId]) -> UnavailableError:
        """Return the error for a `write` that has timed out, with the replicas as they are now.

        If a follower dies while a batch is on its way, the leader just waits for it, and only new
        metadata shows why. No later error says so either: the partition cannot take the abort
        marker, so each new producer only hears that the last transaction has not ended.
        """
        cause, producer = self.delay, self.producer
        with suppress(KafkaException):
            self.run(producer.refresh_replicas(partitions), METADATA_TIMEOUT_S)
        described = partitions & producer.replicas.keys()
        return undelivered_error(records, described, producer.replicas, cause)

    def run[T](
        self,
        call: Coroutine[Any, Any, T],
        limit_s: float,
        diagnose: KafkaSettings | None = None,
    ) -> T:
        """Return the result of a call of the producer.

        Raises:
            KafkaException: it has failed, or has not ended in time.
            BridgeError: the brokers or Python's TLS refuse the connection; only with `diagnose`.
        """
        task, wait = self._loop.create_task(call), BrokerWait(limit_s, diagnose)
        try:
            while not self._loop.run_until_complete(asyncio.wait([task], timeout=POLL_S))[0]:
                if wait.is_over() and not task.done():
                    late = KafkaError(KafkaError._TIMED_OUT, f"timed out: {self.delay}")
                    explained = wait.explained(late)
                    # librdkafka makes the diagnosis, and may accept what Python's TLS refuses.
                    tls_error = self.producer.connections.tls_error() if diagnose else None
                    raise tls_error or explained
            return task.result()
        finally:
            if task.cancel():
                self._loop.run_until_complete(asyncio.wait([task]))
                with suppress(asyncio.CancelledError):
                    task.exception()

    def close(self) -> None:
        self.producer.connections.close()
        self._loop.run_until_complete(self.producer.connections.drop_closed())
        self._loop.close()
