"""Read the last records of other producers' topics, with a consumer that joins no group."""

import math
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import Final

from confluent_kafka import KafkaException, TopicCollection
from confluent_kafka.admin import AclOperation

from bridge.errors import UnavailableError
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, await_result, fetch_metadata
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import kafka_errors, outage
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.ranges import LogRecord, OffsetRanges, RangeReader, SilenceLimit

__all__ = ["TopicSurvey"]

_CONNECT_LIMIT_S: Final = 5.0
_SILENCE_LIMIT_S: Final = 10.0

_OFFSETS_PER_TOPIC: Final = 200
_MIN_OFFSETS: Final = 6
"""For each partition. Each transaction of a producer also takes an offset for its marker."""

_MAX_BYTES: Final = 64 * 2**20
"""Of the values that one read keeps."""

_OWN_HEADERS: Final = ("ce_tags", "bridge_format")
"""Each record of a relay has one of these."""


class TopicSurvey:
    """The topics that this client may see. Its methods raise `BridgeError`.

    Attributes:
        partitions: the partition count of each topic, except internal ones.
        unreadable: the topics of which a read of `few` records has left out a partition.
    """

    def __init__(self, settings: KafkaSettings) -> None:
        self._settings = settings
        self._admin = create_client(settings.admin_class, settings.administrator())
        with kafka_errors("listing topics"):
            cluster = fetch_metadata(self._admin, settings, None, _CONNECT_LIMIT_S)
        self.partitions = {
            name: len(topic.partitions)
            for name, topic in sorted(cluster.topics.items())
            if topic.partitions and not name.startswith("__") and "--" not in name
        }
        self.unreadable: set[str] = set()

    def readable(self, names: Sequence[str]) -> list[str]:
        """Return the topics that the ACLs allow reading, because one denial ends a whole read."""
        if not names:
            return []
        requests = self._admin.describe_topics(
            TopicCollection(list(names)),
            include_authorized_operations=True,
            request_timeout=CALL_TIMEOUT_S,
        )
        found = []
        for name, request in requests.items():
            with suppress(KafkaException):  # it was deleted meanwhile
                allowed = await_result(request, settings=self._settings).authorized_operations
                if allowed is None or AclOperation.READ in allowed:
                    found.append(name)
        return found

    def last_records(
        self, names: Sequence[str], deadline: Deadline, *, few: bool = False
    ) -> dict[str, list[LogRecord]]:
        """Return the last records of other producers by topic, as far as the deadline allows.

        Args:
            few: read only enough to see what kind of records each partition holds. This searches
                other teams' topics, so one that is deleted or offline must not hide the rest.
        """
        tails: dict[PartitionId, tuple[int, int]] = {}
        for at, (start, end) in self._offset_ranges(names).items():
            share = 0 if few else math.ceil(_OFFSETS_PER_TOPIC / self.partitions[at[0]])
            tails[at] = max(start, end - max(share, _MIN_OFFSETS)), end
        found: dict[str, list[LogRecord]] = defaultdict(list)
        kept_bytes = 0
        for record in self._records(tails, skip_unreadable=few):
            if record.value is not None and not any(map(record.headers.get, _OWN_HEADERS)):
                found[record.topic].append(record)
                kept_bytes += len(record.value)
            if kept_bytes > _MAX_BYTES or deadline.expired:
                break
        return found

    def _offset_ranges(self, names: Sequence[str]) -> OffsetRanges:
        """Leave out a topic that was deleted meanwhile: it must not hide the others."""
        partitions = [(name, number) for name in names for number in range(self.partitions[name])]
        with kafka_errors("listing partition offsets"):
            found = KafkaOffsets(self._settings).at_once(
                partitions, OffsetKind.BEGIN, OffsetKind.END
            )
        return {at: (start.offset, end.offset) for at, (start, end) in found.items()}

    def _records(self, tails: OffsetRanges, *, skip_unreadable: bool) -> Iterator[LogRecord]:
        if all(start == end for start, end in tails.values()):
            return
        limit = SilenceLimit(_SILENCE_LIMIT_S, _silent)
        with (
            kafka_errors("reading the last records of the topics"),
            RangeReader(
                self._settings, limit, stop_at_eof=True, bulk=True, skip_unreadable=skip_unreadable
            ) as reader,
        ):
            yield from reader.records(tails)
        self.unreadable.update(topic for topic, _ in reader.skipped)


def _silent(at: PartitionId, _reached: int, _end: int) -> UnavailableError:
    return outage(f"{at[0]}[{at[1]}] returns no records", "check the brokers")
