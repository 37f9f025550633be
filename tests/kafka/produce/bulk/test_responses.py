"""The bulk publisher behind a proxy that drops, delays, repeats and changes responses."""

import struct
import threading

import pytest
from confluent_kafka import KafkaError

from bridge.core.relay.effects import Verdict
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.records.cursor_codec import encode_cursor
from bridge.records.outbound import OutboundRecord
from tests.contracts.publisher import BATCH_BYTES, a_cursor
from tests.integration.proxy import Api, Proxy
from tests.kafka.test_contract import RealSubject

_REQUESTS = [
    Api.API_VERSIONS,
    Api.FIND_COORDINATOR,
    Api.INIT_PRODUCER_ID,
    Api.METADATA,
    Api.ADD_PARTITIONS_TO_TXN,
    Api.PRODUCE,
    Api.END_TXN,
]
_CHANGING = {Api.INIT_PRODUCER_ID, Api.ADD_PARTITIONS_TO_TXN, Api.PRODUCE, Api.END_TXN}
_TRANSACTIONS = 3


class Rig:
    """Publishes as a relay does: after a failure it opens again, and resumes from the cursor."""

    def __init__(self, kafka, app, proxy):
        self.proxy, self.subject = proxy, RealSubject(kafka, app)
        self.topic = self.subject.topic(partitions=2)
        cursors = f"{app}--orders--cursors"
        self.publisher = BulkPublisher(KafkaSettings(proxy.address, {}), app, cursors, 0, b"0")
        self.disturbed = threading.Event()

    def disturb(self, api, change):
        """Send the frames that `change` returns in place of the first response to `api`."""

        def once(number, frame):
            if number != api or self.disturbed.is_set():
                return [frame]
            self.disturbed.set()
            return change(frame)

        self.proxy.change_answers = once

    def publish(self):
        """Return the failures on the way, and check that each record has arrived once."""
        failures = []
        while failure := self.publisher.open(BATCH_BYTES) or self._resume():
            failures.append(failure)
            assert len(failures) < 5, failure
        self.publisher.close()
        values = [b"%d" % n for n in range(_TRANSACTIONS)]
        assert [seen.value for seen in self.subject.committed(self.topic)] == 2 * values
        assert self.subject.store().latest() == a_cursor(_TRANSACTIONS)
        assert self.disturbed.is_set()
        return failures

    def _resume(self):
        cursor = self.subject.store().latest()
        for n in range(cursor.rows if cursor else 0, _TRANSACTIONS):
            records = [OutboundRecord(self.topic, p, b"key", b"%d" % n, 1, []) for p in (0, 1)]
            failure = self.publisher.begin() or self.publisher.send(records)
            if failure := failure or self.publisher.commit(encode_cursor(a_cursor(n + 1))):
                return failure
        return None


@pytest.fixture
def rig(kafka, app):
    with Proxy(kafka.bootstrap_servers) as proxy:
        rig = Rig(kafka, app, proxy)
        yield rig
        rig.publisher.close()


def _verdicts(failures):
    return [failure.verdict for failure in failures]


@pytest.mark.parametrize("api", _REQUESTS, ids=lambda api: api.name)
def test_a_dropped_response_to_a_change_drops_the_producer(rig, api):
    def cut(_):
        raise ConnectionError

    rig.disturb(api, cut)
    assert _verdicts(rig.publish()) == ([Verdict.NEW_PRODUCER] if api in _CHANGING else [])


@pytest.mark.parametrize("api", _REQUESTS, ids=lambda api: api.name)
def test_a_response_that_comes_too_late_drops_the_producer(rig, api, monkeypatch):
    """It is held back until the producer gives up, and so reaches no later one."""
    given_up, close = threading.Event(), rig.publisher.close

    def closing():
        if rig.disturbed.is_set():
            given_up.set()
            monkeypatch.undo()
        close()

    for limit in ("INIT_TIMEOUT_S", "FLUSH_TIMEOUT_S", "COMMIT_DEADLINE_S"):
        monkeypatch.setattr(rig.publisher, limit, 1.0)
    monkeypatch.setattr(rig.publisher, "close", closing)
    monkeypatch.setattr("bridge.kafka.client.admin_calls._DIAGNOSE_AFTER_S", 60)
    rig.disturb(api, lambda frame: [frame] if given_up.wait(60) else [])
    assert set(_verdicts(rig.publish())) == {Verdict.NEW_PRODUCER}


@pytest.mark.parametrize("api", _REQUESTS, ids=lambda api: api.name)
def test_a_repeated_response_is_not_taken_for_the_next(rig, api):
    rig.disturb(api, lambda frame: [frame, frame])
    assert set(_verdicts(rig.publish())) <= {Verdict.NEW_PRODUCER}


def _with_error(api, code):
    """Return a change of the response's first error code; for partitions to add, of the last."""

    def change(frame):
        at = len(frame) - 2 if api is Api.ADD_PARTITIONS_TO_TXN else 8
        if api is Api.PRODUCE:
            at += 2 + struct.unpack_from(">h", frame, at)[0] + 8
        return [frame[:at] + struct.pack(">h", code) + frame[at + 2 :]]

    return change


@pytest.mark.parametrize(
    ("api", "error", "verdicts"),
    [
        (Api.FIND_COORDINATOR, "COORDINATOR_NOT_AVAILABLE", []),
        (Api.INIT_PRODUCER_ID, "COORDINATOR_LOAD_IN_PROGRESS", []),
        (Api.INIT_PRODUCER_ID, "INVALID_TRANSACTION_TIMEOUT", [Verdict.STOP]),
        (Api.ADD_PARTITIONS_TO_TXN, "NOT_COORDINATOR", []),
        (Api.ADD_PARTITIONS_TO_TXN, "OPERATION_NOT_ATTEMPTED", [Verdict.NEW_PRODUCER]),
        (Api.ADD_PARTITIONS_TO_TXN, "INVALID_PRODUCER_EPOCH", [Verdict.FENCED]),
        (Api.PRODUCE, "NOT_LEADER_FOR_PARTITION", []),  # although the batch was written
        (Api.PRODUCE, "NOT_ENOUGH_REPLICAS_AFTER_APPEND", [Verdict.NEW_PRODUCER]),
        (Api.PRODUCE, "REQUEST_TIMED_OUT", [Verdict.NEW_PRODUCER]),
        (Api.END_TXN, "NOT_COORDINATOR", []),
        (Api.END_TXN, "UNKNOWN", [Verdict.NEW_PRODUCER]),
    ],
    ids=lambda value: getattr(value, "name", None),
)
def test_only_some_refusals_are_repeated(rig, api, error, verdicts):
    rig.disturb(api, _with_error(api, getattr(KafkaError, error)))
    assert _verdicts(rig.publish()) == verdicts
