"""Why records did not reach the brokers in time, as far as the cluster's metadata tells.

The client retries by itself and does not say what it was refused with.
"""

from collections.abc import Iterable

from confluent_kafka import KafkaException, Producer

from bridge.errors import UnavailableError
from bridge.kafka.client.errors import outage

__all__ = ["delivery_timeout_error"]

_TIMEOUT_S = 2.0
_NAMED = 3


def delivery_timeout_error(
    producer: Producer, records: int, partitions: Iterable[tuple[str, int]]
) -> UnavailableError:
    """The error for records that were not delivered in time.

    Args:
        partitions: where they may have been going.
    """
    what = f"{records} records were not delivered in time"
    hint = "check that the brokers are up and reachable"
    if troubles := _troubles(producer, partitions):
        more = len(troubles) - _NAMED
        named = "; ".join(troubles[:_NAMED]) + (f"; and {more} more" if more > 0 else "")
        what = f"{what}: {named}"
        hint = (
            "bring the missing brokers back: fewer replicas in sync than min.insync.replicas take "
            "no records"
        )
    return outage(what, hint)


def _troubles(producer: Producer, partitions: Iterable[tuple[str, int]]) -> list[str]:
    try:
        topics = producer.list_topics(timeout=_TIMEOUT_S).topics
    except KafkaException:
        return ["no broker answers"]
    found = []
    for topic, number in sorted(partitions):
        partition = topics[topic].partitions.get(number) if topic in topics else None
        if partition is None:
            found.append(f"{topic}[{number}] is not there")
        elif partition.leader < 0:
            found.append(f"{topic}[{number}] has no leader")
        elif len(partition.isrs) < len(partition.replicas):
            in_sync, all_ = len(partition.isrs), len(partition.replicas)
            found.append(f"{topic}[{number}] has {in_sync} of {all_} replicas in sync")
    return found
