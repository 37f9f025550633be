"""The publisher on librdkafka's transactional producer."""

import threading
import time
import warnings
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from bridge.core.relay.effects import Failed, Verdict
from bridge.kafka.client.admin_calls import BrokerWait, fetch_metadata
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import kafka_errors, outage, to_failure
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.oauth_tokens import prefetch_token
from bridge.kafka.client.offsets import PartitionId
from bridge.kafka.produce.diagnostics import delivery_timeout_error
from bridge.kafka.produce.transactional import OffsetCheck, TransactionalPublisher
from bridge.records.outbound import OutboundRecord

__all__ = ["KafkaPublisher"]

_Delivered = Callable[[KafkaError | None, Message], None]

COMMIT_TRY_S = 5.0
SETTLED_S = 3600.0
"""How long the result of `_settle` stays valid; far below ``producer.id.expiration.ms``."""
CLOSE_LIMIT_S = 2.0
_FULL_QUEUE_POLL_S = 0.05
_STEP_S = 1.0
"""How long one call may block before the deadline, and so a stop request, is checked."""
_MASKED_ERRORS = (AttributeError, SystemError)
"""Raised instead of a fatal error if the client still has lines to log: with the error pending, its
lookup of the logger's method fails and replaces that error (confluent-kafka 2.16).
"""
_UNKNOWN = -1


class KafkaPublisher(TransactionalPublisher):
    """Hands each record to librdkafka, which sends it in the background."""

    def __init__(self, *arguments: Any, **keywords: Any) -> None:
        super().__init__(*arguments, **keywords)
        self._producer: Producer | None = None
        self._warm: tuple[Producer | None, int] = (None, 0)
        self._settled: set[tuple[str, int]] = set()
        self._begun: set[tuple[str, int]] = set()
        self._first_offsets: dict[PartitionId, int] = {}
        self._open_for_more: set[PartitionId] = set()
        self._settled_until = 0.0

    def warm(self, batch_bytes: int) -> None:
        """Create and connect a producer, which `open` then uses."""
        producer = create_client(Producer, self._properties(batch_bytes))
        with kafka_errors(f"connecting the producer {self._id}"):
            fetch_metadata(producer, self._settings, self._cursor_topic, self.WARM_TIMEOUT_S)
        self._warm = (producer, batch_bytes)

    def _open(self, batch_bytes: int) -> None:
        self._settled_until = 0.0
        (warm, bytes_), self._warm = self._warm, (None, 0)
        is_warm = warm is not None and bytes_ == batch_bytes
        self._producer = warm if is_warm else create_client(Producer, self._properties(batch_bytes))
        self._init_transactions(self._live())
        prefetch_token(self._settings.security, self._settings.bootstrap_servers)

    def _init_transactions(self, producer: Producer) -> None:
        wait = BrokerWait(self.INIT_TIMEOUT_S, self._settings)
        while True:
            try:
                return producer.init_transactions(_STEP_S)
            except KafkaException as e:
                # After a time-out the same call resumes the request.
                if not e.args[0].retriable() or wait.is_over():
                    raise wait.explained(e.args[0]) from e

    def begin(self) -> Failed | None:
        if (now := time.monotonic()) > self._settled_until:
            self._settled, self._settled_until = set(), now + SETTLED_S
        self._begun.clear()
        self._first_offsets, self._open_for_more = {}, set()
        try:
            self._live().begin_transaction()
        except KafkaException as e:
            return self._abort(to_failure(e, "beginning a transaction"))
        return None

    def send(self, records: Iterable[OutboundRecord]) -> Failed | None:
        """Queue records, in order; waits while the client's queue is full."""
        produce: Callable[..., None] = self._live().produce
        open_for_more = self._open_for_more
        deadline = Deadline(self.FLUSH_TIMEOUT_S)
        for topic, partition, key, value, timestamp_ms, headers in records:
            callback = None
            if (topic, partition) not in open_for_more:
                if failure := self._settle(topic, partition):
                    return failure
                callback = self._offset_callback((topic, partition))
            while True:
                try:
                    # Keywords are slower. None is `on_delivery`, another name for `callback`.
                    produce(topic, value, key, partition, callback, None, timestamp_ms, headers)
                    break
                except BufferError:
                    if deadline.expired:
                        return self._abort(_stuck("the client's queue stayed full"))
                    if failure := self._make_room():
                        return failure
                except KafkaException as e:
                    return self._abort(to_failure(self._cause_of(e), f"producing to {topic}"))
        return None

    def _deliver(self, check: OffsetCheck | None) -> Failed | None:
        return self._flush() or self._checked(check)

    def abort_with(
        self, records: Iterable[OutboundRecord], check: OffsetCheck | None = None
    ) -> Failed | None:
        if failure := self.begin() or self.send(records) or self._deliver(check):
            return failure
        try:
            self._live().abort_transaction(COMMIT_TRY_S)
        except KafkaException as e:
            return to_failure(e, "aborting a transaction")
        finally:
            self.close()
        return None

    def close(self) -> None:
        producer, self._producer = self._producer, None
        if producer is not None:
            producer.purge()
            # The client's close() aborts and flushes without a time limit, so during an outage it
            # would block a stop or a retry. The next producer's init aborts anything left open, and
            # fences a late abort from this one.
            closing = threading.Thread(target=_close, args=(producer,), daemon=True)
            closing.start()
            closing.join(CLOSE_LIMIT_S)

    def _properties(self, batch_bytes: int) -> dict[str, Any]:
        return self._settings.producer(self._id, batch_bytes) | {"throttle_cb": self._throttling}

    def _settle(self, topic: str, partition: int) -> Failed | None:
        """Ensure that a partition's first record is acknowledged before its second is sent.

        A broker without state for a producer in a partition accepts any sequence number as the
        first. If it rejects the first batch because it does not host a new partition yet, and then
        accepts the second, it treats the retried first batch as a duplicate. The transaction then
        commits without that batch and without an error (seen for one topic in ten that was used as
        soon as its metadata appeared).
        """
        where = (topic, partition)
        if where in self._begun and where not in self._settled and (failure := self._flush()):
            return failure
        self._begun.add(where)
        if where in self._settled:
            self._open_for_more.add(where)
        return None

    def _offset_callback(self, tp: PartitionId) -> _Delivered | None:
        """Return a callback that notes the offset, if this is the partition's first record."""
        offsets = self._first_offsets
        if tp in offsets:
            return None
        offsets[tp] = _UNKNOWN

        def delivered(_: KafkaError | None, message: Message) -> None:
            offset = message.offset()
            offsets[tp] = _UNKNOWN if offset is None else offset

        return delivered

    def _checked(self, check: OffsetCheck | None) -> Failed | None:
        failure = check(self._first_offsets) if check else None
        # A record that was refused has no offset either, and the refusal says more.
        if failure and (error := self._transaction_error()):
            failure = to_failure(error, "delivering records")
        return failure and self._abort(failure)

    def _flush(self) -> Failed | None:
        deadline = Deadline(self.FLUSH_TIMEOUT_S)
        try:
            while (left := self._live().flush(_STEP_S)) > 0:
                if deadline.expired:
                    error = delivery_timeout_error(self._live(), left, self._settled | self._begun)
                    return self._abort(Failed(Verdict.NEW_PRODUCER, error))
        except KafkaException as e:
            return self._abort(to_failure(e, "delivering records"))
        except _MASKED_ERRORS:
            return self._abort(self._masked_failure())
        self._settled |= self._begun
        return None

    def _cause_of(self, refusal: KafkaException) -> KafkaException:
        """Return why the transaction has failed, where `produce` only says that it has."""
        if refusal.args[0].code() == KafkaError._STATE:
            return self._transaction_error() or refusal
        return refusal

    def _transaction_error(self) -> KafkaException | None:
        """Return the error with which the open transaction has failed, if it has."""
        try:
            self._live().begin_transaction()  # raises that error, or else that one is open
        except KafkaException as e:
            return None if e.args[0].code() == KafkaError._STATE else e
        return None

    def _make_room(self) -> Failed | None:
        """Wait briefly for room in the client's queue. Fencing can also surface here."""
        try:
            self._live().poll(_FULL_QUEUE_POLL_S)
        except KafkaException as e:
            return self._abort(to_failure(e, "delivering records"))
        except _MASKED_ERRORS:
            return self._abort(self._masked_failure())
        return None

    def _masked_failure(self) -> Failed:
        """Recover the error that `_MASKED_ERRORS` replaced: an abort raises it again."""
        try:
            self._live().abort_transaction(self.ABORT_TIMEOUT_S)
        except KafkaException as e:
            return to_failure(e, "delivering records")
        return _stuck("the client failed to deliver records and did not say why")

    def _commit(self) -> Failed | None:
        producer, deadline = self._live(), Deadline(self.COMMIT_DEADLINE_S)
        while True:
            try:
                producer.commit_transaction(COMMIT_TRY_S)
            except KafkaException as e:
                error = e.args[0]
                # The outcome is unknown: only a retry of the commit is allowed, never an abort.
                if error.retriable() and not deadline.expired:
                    continue
                failure = to_failure(e, "committing a transaction")
                if error.txn_requires_abort():
                    return self._abort(failure)
                self.close()
                return failure
            return None

    def _abort(self, failure: Failed) -> Failed:
        """Abort as a best effort, and close. The next producer's init aborts anything left open."""
        producer = self._producer
        if producer is not None and failure.verdict is not Verdict.FENCED:
            producer.purge()
            try:
                producer.abort_transaction(self.ABORT_TIMEOUT_S)
            except KafkaException as e:
                failure.error.add_note(f"the abort failed too: {e}")
        self.close()
        return failure

    def _live(self) -> Producer:
        if self._producer is None:
            raise RuntimeError("the publisher is not open")
        return self._producer


def _close(producer: Producer) -> None:
    with warnings.catch_warnings(), suppress(KafkaException):
        # A fenced producer has nothing to abort, and then warns or raises.
        warnings.simplefilter("ignore", RuntimeWarning)
        producer.close()


def _stuck(what: str) -> Failed:
    return Failed(Verdict.NEW_PRODUCER, outage(what))
