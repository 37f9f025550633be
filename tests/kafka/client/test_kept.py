"""Periodic reads share their clients, and a client that is out of date is replaced unnoticed."""

import gc
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client import lifecycle, offsets
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.bulk.publisher import BulkPublisher
from bridge.kafka.state import state_partition
from bridge.kafka.state.cursors import KafkaCursorStore
from bridge.records.cursor_codec import encode_cursor
from tests.contracts.publisher import BATCH_BYTES, a_cursor
from tests.integration.administration import Administrator
from tests.integration.proxy import Proxy
from tests.waiting import wait_until

_FETCH = 1


class Rig:
    """Commits cursors directly, and reads them through a proxy with a new store each time."""

    def __init__(self, kafka, app, proxy):
        self.proxy, self.topic = proxy, f"{app}--cursors"
        direct = KafkaSettings(kafka.bootstrap_servers, {})
        self.topics = KafkaTopics(direct, TopicDefaults(1, 1))
        self.topics.ensure([self.topic])
        self.publisher = BulkPublisher(direct, app, self.topic, 0, b"0")
        self.holder = self.store()

    def store(self):
        return KafkaCursorStore(KafkaSettings(self.proxy.address, {}), self.topic, 0)

    def commit_and_read(self, rows):
        failure = self.publisher.open(BATCH_BYTES) or self.publisher.begin()
        assert (failure or self.publisher.commit(encode_cursor(a_cursor(rows)))) is None
        assert self.store().latest() == a_cursor(rows)


@pytest.fixture
def rig(kafka, app):
    with Proxy(kafka.bootstrap_servers) as proxy:
        rig = Rig(kafka, app, proxy)
        with closing(rig.publisher):
            rig.commit_and_read(1)
            yield rig


def test_later_reads_create_no_client(rig, monkeypatch):
    for module in (offsets, state_partition):
        monkeypatch.setattr(module, "KEPT_LIMIT_S", 30.0)
    before = set(lifecycle._loggers_of_live_clients)
    for rows in range(2, 6):
        rig.commit_and_read(rows)
        assert rig.store().latest() == a_cursor(rows)
        assert set(lifecycle._loggers_of_live_clients) <= before


def test_a_kept_consumer_fetches_nothing_between_reads(rig):
    def is_quiet():
        before = rig.proxy.requests[_FETCH]
        time.sleep(0.1)  # twenty times as long as a fetch waits
        return rig.proxy.requests[_FETCH] == before

    wait_until(is_quiet, 30, "no more fetches")


def test_threads_read_at_the_same_time(rig):
    with ThreadPoolExecutor(4) as pool:
        assert set(pool.map(lambda _: rig.store().latest().rows, range(12))) == {1}


def test_clients_whose_connections_went_silent_are_replaced(rig):
    silent = {link.client for link in rig.proxy._links}
    for link in list(rig.proxy._links):
        link.broker = _Discarding(link.broker)
    rig.commit_and_read(2)
    assert {link.client for link in rig.proxy._links} > silent


class _Discarding:
    """A socket that drops what is sent to it."""

    def __init__(self, wrapped):
        self._wrapped = wrapped

    def __getattr__(self, name):
        return (lambda _: None) if name == "sendall" else getattr(self._wrapped, name)


def test_a_recreated_topic_is_read_from_its_start(rig, kafka):
    rig.commit_and_read(2)
    Administrator(kafka.bootstrap_servers).delete_topic(rig.topic)
    wait_until(lambda: rig.topic not in rig.topics.existing(), 30, "the topic is gone")
    rig.topics.ensure([rig.topic])
    rig.commit_and_read(7)


def test_the_clients_end_with_their_last_holder(rig):
    gc.collect()
    alive = len(lifecycle._loggers_of_live_clients)
    gc.disable()
    try:
        del rig.holder
        assert len(lifecycle._loggers_of_live_clients) <= alive - 2
    finally:
        gc.enable()
