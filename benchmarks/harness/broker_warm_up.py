"""Warms up the brokers' code for transactions, which takes minutes at a latency run's pace."""

import time
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Producer

from benchmarks.harness.topics import Topics
from tests.services import KafkaBroker

__all__ = ["warm_up_brokers"]

_TOPIC = "warm-up"
_PARTITIONS = 6
_PRODUCERS = 16


def warm_up_brokers(kafka: KafkaBroker, seconds: float) -> None:
    """Commit small transactions from many producers at once, and consume them."""
    topics = Topics(kafka.bootstrap_servers, [_TOPIC], _PARTITIONS)
    deadline = time.monotonic() + seconds

    def produce(number: int) -> None:
        settings = {"bootstrap.servers": kafka.bootstrap_servers, "linger.ms": 0, "log_level": 0}
        producer = Producer({**settings, "transactional.id": f"{_TOPIC}-{number}"})
        producer.init_transactions()
        while time.monotonic() < deadline:
            producer.begin_transaction()
            producer.produce(_TOPIC, b"{}", partition=number % _PARTITIONS)
            producer.commit_transaction()

    with ThreadPoolExecutor(_PRODUCERS) as pool, topics.consumer() as consumer:
        producers = pool.map(produce, range(_PRODUCERS))
        while time.monotonic() < deadline:
            consumer.consume(1_000, 0.1)
        list(producers)  # raises their errors
    kafka.delete_topics(_TOPIC)
