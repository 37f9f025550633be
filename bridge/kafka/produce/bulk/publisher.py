"""The bulk publisher: collects a transaction in memory, and sends it when it ends."""

import asyncio
from collections.abc import Coroutine, Iterable
from contextlib import suppress
from typing import Any, TypeVar

from confluent_kafka import KafkaError, KafkaException

from bridge.core.relay.effects import Failed, Verdict
from bridge.envelope.records import OutboundRecord
from bridge.kafka.client.admin_calls import POLL_S, BrokerWait
from bridge.kafka.client.errors import to_bridge_error, to_failure
from bridge.kafka.client.settings import BATCH_SHARE, KafkaSettings
from bridge.kafka.produce.bulk.batches import PendingRecords, compression_of
from bridge.kafka.produce.bulk.producer import TransactionalProducer
from bridge.kafka.produce.diagnostics import undelivered_error
from bridge.kafka.produce.transactional import OffsetCheck, TransactionalPublisher

__all__ = ["BulkPublisher"]

T = TypeVar("T")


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

    def warm(self, batch_bytes: int) -> None:  # noqa: ARG002
        """Check that a broker responds. Connecting is too quick to keep connections for."""
        session = _Session(self._settings, self._id)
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
        self._session = session = _Session(self._settings, self._id)
        session.run(session.producer.init(), self.INIT_TIMEOUT_S, self._settings)

    def _deliver(self, check: OffsetCheck | None) -> Failed | None:
        session, count = self._live(), len(self._pending)
        batches = self._pending.batches(self._batch_bytes, self._compression)
        self._pending = PendingRecords()
        try:
            offsets = session.run(session.producer.write(batches), self.FLUSH_TIMEOUT_S)
        except KafkaException as e:
            if e.args[0].code() != KafkaError._TIMED_OUT:
                return self._abort(to_failure(e, "delivering records"))
            producer = session.producer
            described = batches.keys() & producer.replicas.keys()
            error = undelivered_error(count, described, producer.replicas, producer.waiting_for)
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
        if failure.verdict is not Verdict.FENCED and self._live().producer.in_transaction:
            self._end(commit=False)
        self.close()
        return failure

    def _live(self) -> "_Session":
        if self._session is None:
            raise RuntimeError("the publisher is not open")
        return self._session


class _Session:
    """A producer and its event loop."""

    def __init__(self, settings: KafkaSettings, transactional_id: str) -> None:
        self.producer = TransactionalProducer(settings, transactional_id)
        self._loop = asyncio.new_event_loop()

    def run(
        self, call: Coroutine[Any, Any, T], limit_s: float, diagnose: KafkaSettings | None = None
    ) -> T:
        """Return the result of a call of the producer.

        Raises:
            KafkaException: it has failed, or has not ended in time.
            BridgeError: the brokers refuse the connection; only with `diagnose`.
        """
        task, wait = self._loop.create_task(call), BrokerWait(limit_s, diagnose)
        try:
            while not self._loop.run_until_complete(asyncio.wait([task], timeout=POLL_S))[0]:
                if wait.is_over() and not task.done():
                    cause = self.producer.waiting_for or "no response"
                    raise wait.explained(KafkaError(KafkaError._TIMED_OUT, f"timed out: {cause}"))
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
