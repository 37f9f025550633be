"""A writer that never pauses for the cluster, and an audit that uses none of bridge's code."""

import itertools
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from sqlalchemy import create_engine

from bridge.writer import Event, append
from tests.waiting import wait_until

ENTITIES = 50
EVENTS_PER_COMMIT = 4
PAUSE_S = 0.02


@contextmanager
def writing(url, entities="order"):
    """Append events during the block. Yields the growing list of (entity, sequence number)."""
    committed, stop = [], threading.Event()
    engine = create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    events = [Event(type="Changed", payload={}, tags=["orders"])] * EVENTS_PER_COMMIT

    def write():
        for turn in itertools.count():
            if stop.wait(PAUSE_S):
                return
            entity, last = f"{entities}-{turn % ENTITIES}", turn // ENTITIES * EVENTS_PER_COMMIT
            with engine.begin() as connection:
                append(connection, entity, events, expected_sequence_nr=last)
            committed.extend((entity, last + 1 + n) for n in range(EVENTS_PER_COMMIT))

    with ThreadPoolExecutor(1) as pool:
        writer = pool.submit(write)
        try:
            yield committed
        finally:
            stop.set()
            writer.result()
            engine.dispose()


def consume(bootstrap_servers, topic):
    """Return (entity, sequence number) of every committed record, in each partition's order."""
    consumer = Consumer(
        {
            "bootstrap.servers": bootstrap_servers,
            "group.id": "audit",
            "isolation.level": "read_committed",
            "enable.partition.eof": True,
        }
    )
    records = []
    unfinished = set(consumer.list_topics(topic, timeout=30).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in unfinished])

    def read_to_the_end():
        for message in consumer.consume(10_000, timeout=1):
            if message.error() is None:
                number = int(dict(message.headers())["ce_sequence"])
                records.append((message.key().decode(), number))
            else:
                assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
                unfinished.discard(message.partition())
        return not unfinished

    try:
        wait_until(read_to_the_end, 120, f"the end of {topic}")
    finally:
        consumer.close()
    return records


def audit(written, received):
    """Count the differences between the events that were written and those that were received."""
    last, out_of_order = Counter(), 0
    for entity, number in received:
        out_of_order += number < last[entity]
        last[entity] = max(number, last[entity])
    return {
        "lost": len(set(written) - set(received)),
        "duplicated": len(received) - len(set(received)),
        "out of order": out_of_order,
        "unknown": len(set(received) - set(written)),
    }
