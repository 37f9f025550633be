"""A relay beside other services that write to its topic."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import cycle

from confluent_kafka import Producer

from tests.hostile.relays import Relay
from tests.ops.cut_over.outbox import PARTITIONS, Outbox
from tests.waiting import wait_until


@contextmanager
def _another_journal(outbox):
    """Keep a transaction open in every partition: each begins before the previous one ends."""
    stop, has_begun = threading.Event(), threading.Event()
    headers = [("ce_source", "/other/orders"), ("ce_tags", "[]"), ("bridge_transaction", "7.1")]

    def begin(producer):
        producer.begin_transaction()
        for partition in range(PARTITIONS):
            producer.produce(outbox.topic, b"{}", b"x", partition, headers=headers)
        assert producer.flush(60) == 0

    def write():
        common = {"bootstrap.servers": outbox.servers, "log_level": 0}
        first, second = (Producer(common | {"transactional.id": outbox.app + n}) for n in "12")
        first.init_transactions(60)
        second.init_transactions(60)
        begin(first)
        has_begun.set()
        for older, newer in cycle([(first, second), (second, first)]):
            if stop.wait(0.02):
                return older.commit_transaction(60)
            begin(newer)
            older.commit_transaction(60)
        return None

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            wait_until(lambda: has_begun.is_set() or writer.done(), 60, "a transaction is open")
            yield
        finally:
            stop.set()
    writer.result()


def test_a_relay_restarts_while_another_journal_always_has_an_open_transaction(
    tmp_path, database_url, kafka, app
):
    outbox = Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=True)
    outbox.bridge.call("init")
    outbox.write("ad")
    assert outbox.drain().code == 0

    def published():
        ids = (dict(record.headers()).get("id") for record in outbox.consumed())
        return sorted(one.decode() for one in ids if one)

    with _another_journal(outbox), Relay(outbox.bridge):
        for aggregate in "ad":  # one partition after the other
            outbox.write(aggregate)
            wait_until(lambda: len(published()) >= len(outbox.written), 60, "it is published")
    assert published() == sorted(event.id for event in outbox.written)
    assert "former leader" not in outbox.bridge.log.read_text()
