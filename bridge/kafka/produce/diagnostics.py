"""Explains a slow producer: broker quotas and delivery time-outs."""

from collections.abc import Iterable
from typing import Any

from confluent_kafka import KafkaException, Producer

from bridge.errors import UnavailableError
from bridge.kafka.client.errors import outage
from bridge.logs import get_logger
from bridge.logs.repeats import LogRateLimiter

__all__ = ["ThrottleLogger", "delivery_timeout_error"]

_log = get_logger("bridge.kafka")

_QUIET_S = 30.0
"""A throttled client gets an event with every response."""
_TIMEOUT_S = 2.0
_NAMED = 3


class ThrottleLogger:
    """A client's ``throttle_cb``: logs, at a limited rate, that a quota throttles the relay."""

    def __init__(self) -> None:
        self._log_limiter = LogRateLimiter(_QUIET_S)

    def __call__(self, event: Any) -> None:
        """Handle a librdkafka ``ThrottleEvent``."""
        if event.throttle_time > 0 and self._log_limiter.due(event.broker_name):
            _log.warning(
                "throttled",
                broker=event.broker_name,
                throttle_s=round(event.throttle_time, 3),
                hint="a quota of the brokers slows this client down; raise it (kafka-configs.sh "
                "--entity-type clients or users) or expect that the relay falls behind",
            )


def delivery_timeout_error(
    producer: Producer, records: int, partitions: Iterable[tuple[str, int]]
) -> UnavailableError:
    """Return the error for records that were not delivered in time.

    It is based on metadata: librdkafka retries internally and does not report the brokers' errors.

    Args:
        partitions: the records' possible destinations.
    """
    what = f"{records} records were not delivered in time"
    hint = "check that the brokers are up and reachable"
    if problems := _partition_problems(producer, partitions):
        more = len(problems) - _NAMED
        named = "; ".join(problems[:_NAMED]) + (f"; and {more} more" if more > 0 else "")
        what = f"{what}: {named}"
        hint = (
            "bring the missing brokers back: a partition with fewer in-sync replicas than "
            "min.insync.replicas rejects writes"
        )
    return outage(what, hint)


def _partition_problems(producer: Producer, partitions: Iterable[tuple[str, int]]) -> list[str]:
    try:
        topics = producer.list_topics(timeout=_TIMEOUT_S).topics
    except KafkaException:
        return ["no broker responds"]
    found = []
    for topic, number in sorted(partitions):
        partition = topics[topic].partitions.get(number) if topic in topics else None
        if partition is None:
            found.append(f"{topic}[{number}] does not exist")
        elif partition.leader < 0:
            found.append(f"{topic}[{number}] has no leader")
        elif len(partition.isrs) < len(partition.replicas):
            in_sync, all_ = len(partition.isrs), len(partition.replicas)
            found.append(f"{topic}[{number}] has {in_sync} of {all_} replicas in sync")
    return found
