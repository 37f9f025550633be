"""No retry of the bulk publisher repeats its choice, and its requests fit a strict broker.

Each proxy names itself as leader and coordinator, as a broker does that has lost the controller.
"""

import socket
import struct
from contextlib import ExitStack, closing
from itertools import count

import pytest

from bridge.errors import UnavailableError
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.kafka.produce.diagnostics import Replicas, undelivered_error
from bridge.records.outbound import OutboundRecord
from tests.contracts.publisher import BATCH_BYTES
from tests.integration.proxy import Api, Proxy
from tests.kafka.test_contract import RealSubject
from tests.services.ports import reserve_port
from tests.waiting import wait_until


@pytest.fixture
def subject(kafka, app):
    return RealSubject(kafka, app)


@pytest.fixture
def proxies(kafka, subject, publisher_at):  # noqa: ARG001 - `subject` creates the cursor topic
    first = publisher_at(kafka.bootstrap_servers)
    wait_until(lambda: first.open(BATCH_BYTES) is None, 60, "a coordinator")
    with Proxy(kafka.bootstrap_servers) as one, Proxy(kafka.bootstrap_servers) as other:
        yield one, other


@pytest.fixture
def publisher_at(app, monkeypatch):
    monkeypatch.setattr("bridge.kafka.client.admin_calls._DIAGNOSE_AFTER_S", 600)
    with ExitStack() as stack:

        def create(*servers):
            settings = KafkaSettings(",".join(servers), {})
            publisher = BulkPublisher(settings, app, f"{app}--orders--cursors", 0, b"0")
            return stack.enter_context(closing(publisher))

        yield create


def _publish(publisher, records=()):
    failure = publisher.open(BATCH_BYTES) or publisher.begin() or publisher.send(records)
    return failure or publisher.commit(b"cursor")


def _port(proxy):
    return int(proxy.address.rpartition(":")[2])


@pytest.mark.parametrize("turn", [0, 1])
@pytest.mark.parametrize(
    "role", [[Api.INIT_PRODUCER_ID], [Api.PRODUCE], [Api.END_TXN, Api.PRODUCE]]
)
def test_the_next_producer_avoids_a_deposed_broker(proxies, publisher_at, role, turn):
    for api in role:
        proxies[0].lose_answers(api, 1_000)
    publisher = publisher_at(*(proxy.address for proxy in proxies))
    publisher._turns = count(turn)
    assert _publish(publisher) is None or _publish(publisher) is None


@pytest.mark.parametrize("turn", [0, 1])
def test_the_only_bootstrap_server_may_be_the_deposed_coordinator(proxies, publisher_at, turn):
    deposed, _ = proxies
    own, other = (b"127.0.0.1" + struct.pack(">i", _port(proxy)) for proxy in proxies)
    deposed.change_answers = lambda api, frame: [
        frame.replace(own, other) if api == Api.METADATA else frame
    ]
    deposed.lose_answers(Api.INIT_PRODUCER_ID, 1_000)
    publisher = publisher_at(deposed.address)
    publisher._turns = count(turn)
    assert _publish(publisher) is None or _publish(publisher) is None


def test_publishers_start_at_a_random_bootstrap_server(proxies, publisher_at):
    for _ in range(40):
        publisher_at(*(proxy.address for proxy in proxies)).warm(BATCH_BYTES)
        if all(proxy.accepted for proxy in proxies):
            return
    pytest.fail("all have started at the same server")


def test_producers_take_turns_over_the_addresses_of_a_name(proxies, publisher_at, monkeypatch):
    resolve = socket.getaddrinfo

    def both(host, port, *more):
        ports = map(_port, proxies) if host == "brokers.test" else [port]
        return [found for one in ports for found in resolve("127.0.0.1", one, *more)]

    monkeypatch.setattr(socket, "getaddrinfo", both)
    publisher = publisher_at("brokers.test:1")
    for _ in proxies:
        publisher.warm(BATCH_BYTES)
    assert all(proxy.requests[Api.METADATA] for proxy in proxies)


def test_connections_to_a_broker_that_is_down_back_off(publisher_at):
    down = reserve_port()
    with Proxy(f"127.0.0.1:{down.number}") as proxy:
        publisher = publisher_at(proxy.address)
        publisher.WARM_TIMEOUT_S = 1.0
        with pytest.raises(UnavailableError):
            publisher.warm(BATCH_BYTES)
    down.release()
    assert proxy.accepted <= 8


def test_requests_fit_a_broker_that_limits_them_to_a_megabyte(subject, proxies, publisher_at):
    proxy, topic = proxies[0], subject.topic(partitions=18)
    proxy.max_request_bytes = 1_000_000
    values = [b"%d" % n * 400_000 for n in range(3)]
    records = [OutboundRecord(topic, p, b"", value, 1, []) for p in range(18) for value in values]
    assert _publish(publisher_at(proxy.address), records) is None
    assert [seen.value for seen in subject.committed(topic)] == 18 * values


def test_the_requests_of_a_large_transaction_do_not_wait_for_each_other(
    subject, proxies, publisher_at
):
    proxy, topic = proxies[0], subject.topic(partitions=4)

    def held_until_all_are_sent(api, frame):
        if api == Api.PRODUCE:  # a new topic may refuse one, which is then sent again on its own
            wait_until(lambda: proxy.requests[Api.PRODUCE] >= 4, 60, "four requests")
        return [frame]

    proxy.change_answers = held_until_all_are_sent
    records = [OutboundRecord(topic, p, b"", b"x" * 700_000, 1, []) for p in range(4)]
    assert _publish(publisher_at(proxy.address), records) is None


def test_no_abort_overtakes_a_batch_without_a_response(proxies, publisher_at):
    proxy = proxies[0]
    publisher = publisher_at(proxy.address)
    assert _publish(publisher) is None
    proxy.change_answers = lambda api, frame: [] if api == Api.PRODUCE else [frame]
    publisher.FLUSH_TIMEOUT_S = 2.0
    failure = publisher.begin() or publisher.commit(b"cursor")
    assert f"no response from broker {proxy.address}" in failure.error.what
    assert proxy.requests[Api.END_TXN] == 1
    assert publisher.open(BATCH_BYTES) is None


def test_replicas_that_are_out_of_sync_do_not_hide_the_cause_of_a_time_out():
    error = undelivered_error(1, [("t", 0)], {("t", 0): Replicas(True, 2, 3)}, "no response")
    assert error.what.endswith("in time: no response; t[0] has 2 of 3 replicas in sync")
