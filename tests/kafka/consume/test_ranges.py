"""All reads of a range agree on its end, on the errors they tolerate and on how they wait."""

from collections.abc import Callable
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

import pytest
from confluent_kafka import TIMESTAMP_CREATE_TIME, KafkaError, KafkaException

from bridge.errors import BridgeError, SetupError, UnavailableError
from bridge.kafka.client import admin_calls, deadline
from bridge.kafka.client.errors import to_bridge_error
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume import ranges
from bridge.kafka.consume.tail import read_partition, tail
from bridge.kafka.produce import open_transactions
from bridge.kafka.produce.open_transactions import KafkaTails
from bridge.kafka.state.state_partition import StatePartition
from bridge.reconcile.topics import read_records

_SETTINGS = KafkaSettings("localhost:1", {})
_TP = ("t", 0)


def _message(offset: int | None, code: int | None = None, partition: int = 0) -> SimpleNamespace:
    return SimpleNamespace(
        error=lambda: None if code is None else KafkaError(code),
        topic=lambda: None if offset is None else "t",
        partition=lambda: partition,
        offset=lambda: offset,
        timestamp=lambda: (TIMESTAMP_CREATE_TIME, 1),
        key=lambda: b"k",
        value=lambda: b"v",
        headers=lambda: None,
    )


def _eof(offset: int, partition: int = 0) -> SimpleNamespace:
    return _message(offset, KafkaError._PARTITION_EOF, partition)


_DISCONNECTED = _message(None, KafkaError._TRANSPORT)


@dataclass
class _ScriptedConsumer:
    """Returns one scripted message per poll, and then nothing. Each poll takes ten seconds."""

    script: list[SimpleNamespace | None] = field(default_factory=list)
    properties: dict[str, Any] = field(default_factory=dict)
    refusal: BridgeError | None = None
    now_s: float = 0.0
    closed: bool = False

    def created(self, _client: object, properties: dict[str, Any]) -> _ScriptedConsumer:
        self.properties = properties
        return self

    def diagnosed(self, _diagnose: object) -> SimpleNamespace:
        return SimpleNamespace(done=lambda: True, result=lambda: self.refusal)

    def assign(self, _partitions: object) -> None:
        """The script decides what arrives."""

    incremental_unassign = assign

    def poll(self, _timeout: float) -> SimpleNamespace | None:
        self.now_s += 10
        return self.script.pop(0) if self.script else None

    def consume(self, _count: int, timeout: float) -> list[SimpleNamespace]:
        return [message] if (message := self.poll(timeout)) else []

    def close(self) -> None:
        self.closed = True


@pytest.fixture
def consumer(monkeypatch: pytest.MonkeyPatch) -> _ScriptedConsumer:
    scripted = _ScriptedConsumer()
    monkeypatch.setattr(ranges, "create_client", scripted.created)
    monkeypatch.setattr(open_transactions, "_SILENCE_LIMIT_S", 30.0)  # three polls, as the others
    monkeypatch.setattr(admin_calls, "in_background", scripted.diagnosed)
    monkeypatch.setattr(deadline, "time", SimpleNamespace(monotonic=lambda: scripted.now_s))
    return scripted


def _state(end: int) -> list[int]:
    try:
        with StatePartition(_SETTINGS, *_TP).reader() as committed:
            return [record.offset for record in committed(0, end)]
    except KafkaException as e:
        raise to_bridge_error(e, "reading") from e


def _recovery(end: int, *, committed: bool = True) -> list[int]:
    found = KafkaTails(_SETTINGS).read({_TP: (0, end)}, committed=committed)
    return [record.offset for record in found[_TP]]


def _audit(end: int) -> list[int]:
    return [record.offset for record in read_records(_SETTINGS, {_TP: (0, end)})]


def _dead_letters(_end: int) -> list[int]:
    return [record.offset for record in read_partition(_SETTINGS, *_TP)]


_Read = Callable[[int], list[int]]
_to_an_offset = pytest.mark.parametrize("read", [_state, _recovery, _audit])
_every_read = pytest.mark.parametrize("read", [_state, _recovery, _audit, _dead_letters])


@_to_an_offset
def test_a_read_waits_for_the_transaction_that_hides_its_end(consumer, read: _Read) -> None:
    consumer.script = [_message(0), _eof(1), _message(1), _eof(3)]
    assert read(3) == [0, 1]


@_to_an_offset
def test_a_record_after_the_range_ends_it_and_is_left_out(consumer, read: _Read) -> None:
    consumer.script = [_message(0), _message(2)]
    assert read(2) == [0]


def test_dead_letters_end_at_the_last_stable_offset(consumer) -> None:
    consumer.script = [_message(0), _eof(1), _message(1)]
    assert _dead_letters(3) == [0]


@pytest.mark.parametrize(
    ("read", "code", "text"),
    [
        (_state, "kafka-open-transaction", "end at offset 1, the partition at 3"),
        (_audit, "kafka-open-transaction", "no committed records up to offset 3"),
        (_recovery, "kafka-unavailable", "could not be read up to offset 3"),
    ],
)
def test_an_end_that_stays_hidden_is_an_error(consumer, read: _Read, code: str, text: str) -> None:
    consumer.script = [_DISCONNECTED, _message(0), _eof(1)]
    with pytest.raises(UnavailableError, match=text) as raised:
        read(3)
    assert (raised.value.code, consumer.closed) == (code, True)


@_every_read
def test_a_dropped_connection_is_tolerated(consumer, read: _Read) -> None:
    consumer.script = [_message(0), _DISCONNECTED, _message(1), _eof(2)]
    assert read(2) == [0, 1]


def test_tail_outlasts_an_outage(consumer) -> None:
    consumer.script = [_DISCONNECTED, *[None] * 20, _message(7)]
    assert next(tail(_SETTINGS, "t", 1, from_beginning=False)).offset == 7


@_every_read
def test_a_lasting_outage_is_not_reported_as_an_open_transaction(consumer, read: _Read) -> None:
    consumer.script = [_message(0), _DISCONNECTED]
    with pytest.raises(UnavailableError, match="_TRANSPORT") as raised:
        read(2)
    assert raised.value.code == "kafka-unavailable"


@_every_read
def test_other_errors_end_the_read(consumer, read: _Read) -> None:
    consumer.script = [_message(None, KafkaError._AUTO_OFFSET_RESET), _message(0), _eof(1)]
    with pytest.raises(UnavailableError, match="deleted" if read is _audit else "OFFSET_RESET"):
        read(1)


@_every_read
def test_the_time_limit_is_for_silence_and_not_for_a_long_log(consumer, read: _Read) -> None:
    consumer.script = [*(step for n in range(9) for step in (_message(n), None)), _eof(9)]
    assert read(9) == list(range(9))


def test_finished_partitions_count_as_progress(consumer) -> None:
    consumer.script = [step for p in range(9) for step in (_eof(1, p), None)]
    spans = {("t", p): (0, 1) for p in range(9)}
    assert KafkaTails(_SETTINGS).read(spans, committed=True) == {tp: [] for tp in spans}


@_every_read
def test_a_refused_login_is_named(consumer, read: _Read) -> None:
    consumer.refusal = SetupError("the login was refused", "check the password")
    with pytest.raises(SetupError, match="login"):
        read(1)


@pytest.mark.parametrize(
    ("committed", "level"), [(True, "read_committed"), (False, "read_uncommitted")]
)
def test_recovery_chooses_its_isolation_level(consumer, committed: bool, level: str) -> None:
    consumer.script = [_message(0)]
    assert _recovery(1, committed=committed) == [0]
    assert consumer.properties["isolation.level"] == level
