"""Another service that writes to the relays' topics: plain records, commits and aborts."""

import threading
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from enum import StrEnum
from itertools import count
from types import TracebackType
from typing import Self

from confluent_kafka import KafkaException, Producer

from tests.hostile.events import Record
from tests.waiting import wait_until

__all__ = ["OtherService", "is_foreign"]

_PREFIX = b"other service/"
_PAUSE_S = 0.1
_OPEN_S = 0.05
"""How long a transaction stays open after its records are written, so that relays write between."""

_TIMEOUT_S = 10


class _Kind(StrEnum):
    PLAIN = "plain"
    COMMITTED = "committed"
    ABORTED = "aborted"


def is_foreign(value: bytes | None) -> bool:
    """Return whether the other service wrote a record with this value. No event has such a one."""
    return (value or b"").startswith(_PREFIX)


class OtherService:
    """Three producers, each of which writes to every partition in rounds; a context manager.

    Every value is unique and is sent once. The producer that aborts never commits, so none of its
    records can become visible, even if Kafka omits a transaction marker.

    Args:
        topics: they exist already.
        projected: those that projections read. A projection stops at a record without headers, so
            these get records with the header of Debezium's outbox router, which it skips.

    Attributes:
        written: acknowledged records, by kind.
    """

    def __init__(
        self, servers: str, topics: Sequence[str], partitions: int, projected: Collection[str]
    ) -> None:
        self._servers = servers
        self._partitions = [(topic, number) for topic in topics for number in range(partitions)]
        self._projected = projected
        self._numbers = count()
        self._stopped = threading.Event()
        self._errors: list[BaseException] = []
        self._threads = [threading.Thread(target=self._run, args=(k,), daemon=True) for k in _Kind]
        self.written = dict.fromkeys(_Kind, 0)

    def __enter__(self) -> Self:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self._stopped.set()
        for thread in self._threads:
            thread.join(6 * _TIMEOUT_S)
        self._check_alive()

    def wait_for_more(self, timeout_s: float) -> None:
        """Wait until each producer has completed another round."""
        before = dict(self.written)

        def grown() -> bool:
            self._check_alive()
            return all(self.written[kind] > before[kind] for kind in _Kind)

        wait_until(grown, timeout_s, "the other service writes records of each kind")

    def judge(self, visible: Iterable[Record]) -> None:
        """Assert that it wrote to every partition, and that no relay has copied its records."""
        records = list(visible)
        copies = Counter(record.value for record in records)
        repeated = [value for value, number in copies.items() if number > 1]
        assert not repeated, f"{len(repeated)} foreign records are duplicated: {repeated[:5]}"
        found = {(r.topic, r.partition, (r.value or b"").split(b"/")[1].decode()) for r in records}
        expected = {(*tp, k.value) for tp in self._partitions for k in _Kind if k != _Kind.ABORTED}
        assert found == expected, f"foreign records absent, or aborted but seen: {found ^ expected}"

    def _check_alive(self) -> None:
        if self._errors:
            raise AssertionError("the other service failed") from self._errors[0]

    def _run(self, kind: _Kind) -> None:
        try:
            while not self._stopped.is_set():
                try:
                    self._write_with_new_producer(kind)
                except KafkaException:
                    self._stopped.wait(_PAUSE_S)  # a broker is down: that is what the run is about
        except Exception as error:  # noqa: BLE001 - raised again where the service is awaited
            self._errors.append(error)

    def _write_with_new_producer(self, kind: _Kind) -> None:
        settings = {
            "bootstrap.servers": self._servers,
            "enable.idempotence": True,
            "message.timeout.ms": _TIMEOUT_S * 1000,
            "log_level": 0,
        }
        if kind is _Kind.PLAIN:
            producer = Producer(settings)
        else:
            own = {"transactional.id": f"other-{kind}", "transaction.timeout.ms": _TIMEOUT_S * 1000}
            producer = Producer(settings | own)
            producer.init_transactions(_TIMEOUT_S)
        while not self._stopped.wait(_PAUSE_S):
            if kind is _Kind.PLAIN:
                self._send(producer, kind)
            else:
                producer.begin_transaction()
                self._send(producer, kind)
                self._stopped.wait(_OPEN_S)
                commits = kind is _Kind.COMMITTED
                (producer.commit_transaction if commits else producer.abort_transaction)(_TIMEOUT_S)
            self.written[kind] += len(self._partitions)

    def _send(self, producer: Producer, kind: _Kind) -> None:
        """Write one record to each partition; raise KafkaException unless all are acknowledged."""
        errors = []
        for topic, partition in self._partitions:
            number = b"%d" % next(self._numbers)
            producer.produce(
                topic,
                b"%b%b/%b" % (_PREFIX, kind.encode(), number),
                b"other",
                partition,
                headers=[("id", number)] if topic in self._projected else [],
                on_delivery=lambda error, _: errors.append(error),
            )
        producer.flush()  # `message.timeout.ms` bounds it
        if failed := next(filter(None, errors), None):
            raise KafkaException(failed)
