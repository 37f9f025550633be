"""Explains a producer's delivery time-outs."""

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from confluent_kafka import KafkaException, Producer

from bridge.core.plurals import count_of
from bridge.errors import UnavailableError
from bridge.kafka.client.errors import outage

__all__ = ["METADATA_TIMEOUT_S", "Replicas", "delivery_timeout_error", "undelivered_error"]

METADATA_TIMEOUT_S = 2.0
"""How long the search for a cause may delay the next attempt."""

_NAMED = 3


class Replicas(NamedTuple):
    """A partition's state in the brokers' metadata."""

    has_leader: bool
    in_sync: int
    assigned: int


def delivery_timeout_error(
    producer: Producer, records: int, partitions: Iterable[tuple[str, int]]
) -> UnavailableError:
    """Return `undelivered_error` from fresh metadata: librdkafka hides the errors that it retries.

    Args:
        partitions: the records' possible destinations.
    """
    try:
        topics = producer.list_topics(timeout=METADATA_TIMEOUT_S).topics
    except KafkaException:
        return undelivered_error(records, (), {}, "no broker responds")
    replicas = {
        (name, number): Replicas(
            partition.leader >= 0, len(partition.isrs), len(partition.replicas)
        )
        for name, topic in topics.items()
        for number, partition in topic.partitions.items()
    }
    return undelivered_error(records, partitions, replicas)


def undelivered_error(
    records: int,
    partitions: Iterable[tuple[str, int]],
    replicas: Mapping[tuple[str, int], Replicas],
    cause: str | None = None,
) -> UnavailableError:
    """Return the error for records that were not delivered in time.

    Args:
        replicas: the partitions that are known to exist.
        cause: the last error, if one is known.
    """
    what = f"{count_of(records, 'record was', 'records were')} not delivered in time"
    hint = "check that the brokers are up and reachable"
    if cause:
        what = f"{what}: {cause}"
    if problems := list(_problems(sorted(partitions), replicas)):
        more = len(problems) - _NAMED
        named = "; ".join(problems[:_NAMED]) + (f"; and {more} more" if more > 0 else "")
        what = f"{what}{';' if cause else ':'} {named}"
        hint = (
            "bring the missing brokers back: a partition with fewer in-sync replicas than "
            "min.insync.replicas rejects writes"
        )
    return outage(what, hint)


def _problems(
    partitions: Iterable[tuple[str, int]], replicas: Mapping[tuple[str, int], Replicas]
) -> Iterator[str]:
    for topic, number in partitions:
        if (found := replicas.get((topic, number))) is None:
            yield f"{topic}[{number}] does not exist"
        elif not found.has_leader:
            yield f"{topic}[{number}] has no leader"
        elif found.in_sync < found.assigned:
            counted = count_of(found.assigned, "replica")
            yield f"{topic}[{number}] has {found.in_sync} of {counted} in sync"
