"""Read the last records of other producers' topics, with a consumer that joins no group."""

import math
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from typing import Final, Self

from confluent_kafka import KafkaException, TopicCollection
from confluent_kafka.admin import AclOperation

from bridge.adopt.discover.abridged import abridged_bytes
from bridge.errors import UnavailableError
from bridge.kafka.client.admin_calls import CALL_TIMEOUT_S, await_result, fetch_metadata
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.client.errors import kafka_errors, outage
from bridge.kafka.client.lifecycle import create_client
from bridge.kafka.client.offsets import KafkaOffsets, OffsetKind, PartitionId
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.client.stale_metadata import retry_on_stale_metadata
from bridge.kafka.consume.ranges import LogRecord, OffsetRanges, RangeReader, SilenceLimit

__all__ = ["TopicSurvey"]

_CONNECT_LIMIT_S: Final = 5.0
_SILENCE_LIMIT_S: Final = 10.0

_OFFSETS_PER_TOPIC: Final = 200
_MIN_OFFSETS: Final = 6
"""For each partition. Each transaction of a producer also takes an offset for its marker."""

_MAX_BYTES: Final = 64 * 2**20
"""Of the values that one read takes, before they are abridged."""

_KEPT_BYTES: Final = 2**20
"""Of a topic's abridged values, of which the last ones stay."""

_WATCHED_OFFSETS: Final = 2_000
"""For each topic, in one read of the records since `note_ends`."""

_OWN_HEADERS: Final = ("ce_tags", "bridge_format")
"""Each record of a relay has one of these."""


class TopicSurvey:
    """The topics that this client may see. Its methods raise `BridgeError`.

    Attributes:
        partitions: the partition count of each topic, except internal ones.
        unreadable: the topics of which a read of `few` records has left out a partition.
        with_tombstones: the topics among whose `last_records` were some without a value.
    """

    def __init__(self, settings: KafkaSettings) -> None:
        self._settings = settings
        self._admin = create_client(settings.admin_class, settings.administrator())
        self.partitions: dict[str, int] = {}
        self.list_topics()
        self.unreadable: set[str] = set()
        self.with_tombstones: set[str] = set()
        self._unread: dict[PartitionId, int] | None = None
        self._follower: RangeReader | None = None
        self._opened = ExitStack()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._opened.close()

    def list_topics(self) -> None:
        """Bring `partitions` up to date."""
        with kafka_errors("listing topics"):
            cluster = fetch_metadata(self._admin, self._settings, None, _CONNECT_LIMIT_S)
        self.partitions |= {
            name: len(topic.partitions)
            for name, topic in sorted(cluster.topics.items())
            if topic.partitions and not name.startswith("__") and "--" not in name
        }

    def note_ends(self) -> None:
        """Let `new_records` begin here, and `last_records` reach back to here if they can."""
        ranges = self._offset_ranges(list(self.partitions))
        self._unread = {at: end for at, (_, end) in ranges.items()}

    def new_records(self, names: Collection[str]) -> tuple[list[LogRecord], bool]:
        """Return further records of other producers, and whether more wait. Use ``with``."""
        unread = self._unread = self._unread or {}
        logs = self._offset_ranges([name for name in names if name in self.partitions])
        ranges = {}
        for at, (start, end) in logs.items():
            first = max(start, unread.get(at, 0))
            ranges[at] = first, min(end, first + self._share(_WATCHED_OFFSETS, at))
        if all(first >= end for first, end in ranges.values()):
            return [], False
        if self._follower is None:
            self._follower = self._opened.enter_context(self._reader(skip_unreadable=False))
        with kafka_errors("following the topics"):
            found = [_abridged(one) for one in self._follower.records(ranges) if _is_foreign(one)]
        # An open transaction may have ended a partition's read early.
        unread |= self._follower.reached
        has_more = any(unread.get(at) == end < logs[at][1] for at, (_, end) in ranges.items())
        return found, has_more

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
            share = 0 if few else self._share(_OFFSETS_PER_TOPIC, at)
            if self._unread is not None and not few:
                watched = end - self._unread.get(at, 0)
                share = max(share, min(watched, self._share(_WATCHED_OFFSETS, at)))
            tails[at] = max(start, end - max(share, _MIN_OFFSETS)), end
        found: dict[PartitionId, deque[LogRecord]] = defaultdict(deque)
        kept_bytes, read_bytes = Counter[PartitionId](), 0
        for record in filter(_is_foreign, self._records(tails, skip_unreadable=few)):
            if record.value is None:
                self.with_tombstones.add(record.topic)
                continue
            at, kept = (record.topic, record.partition), found[record.topic, record.partition]
            kept.append(_abridged(record))
            kept_bytes[at] += len(kept[-1].value or b"")
            while kept_bytes[at] > self._share(_KEPT_BYTES, at) and len(kept) > 1:
                kept_bytes[at] -= len(kept.popleft().value or b"")
            read_bytes += len(record.value)
            if read_bytes > _MAX_BYTES or deadline.expired:
                break
        by_topic: dict[str, list[LogRecord]] = defaultdict(list)
        for (topic, _), records in found.items():
            by_topic[topic] += records
        return by_topic

    def _share(self, per_topic: int, at: PartitionId) -> int:
        return math.ceil(per_topic / self.partitions[at[0]])

    def _reader(self, *, skip_unreadable: bool) -> RangeReader:
        limit = SilenceLimit(_SILENCE_LIMIT_S, _silent)
        return RangeReader(
            self._settings, limit, stop_at_eof=True, bulk=True, skip_unreadable=skip_unreadable
        )

    def _offset_ranges(self, names: Sequence[str]) -> OffsetRanges:
        """Leave out a topic that was deleted meanwhile: it must not hide the others."""
        partitions = [(name, number) for name in names for number in range(self.partitions[name])]
        offsets = KafkaOffsets(self._settings)
        # While a topic is being created or deleted, a broker responds that it is not the leader.
        with kafka_errors("listing partition offsets"):
            found = retry_on_stale_metadata(
                lambda: offsets.at_once(partitions, OffsetKind.BEGIN, OffsetKind.END)
            )
        return {at: (start.offset, end.offset) for at, (start, end) in found.items()}

    def _records(self, tails: OffsetRanges, *, skip_unreadable: bool) -> Iterator[LogRecord]:
        if all(start == end for start, end in tails.values()):
            return
        with (
            kafka_errors("reading the last records of the topics"),
            self._reader(skip_unreadable=skip_unreadable) as reader,
        ):
            yield from reader.records(tails)
        self.unreadable.update(topic for topic, _ in reader.skipped)


def _is_foreign(record: LogRecord) -> bool:
    return not any(map(record.headers.get, _OWN_HEADERS))


def _abridged(record: LogRecord) -> LogRecord:
    return record._replace(
        key=record.key and abridged_bytes(record.key),
        value=record.value and abridged_bytes(record.value),
        headers={name: abridged_bytes(value) for name, value in record.headers.items()},
    )


def _silent(at: PartitionId, _reached: int, _end: int) -> UnavailableError:
    return outage(f"{at[0]}[{at[1]}] returns no records", "check the brokers")
