"""Encode a row as one record per topic, computing its partition and size in advance."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from math import lcm
from operator import attrgetter, mul
from typing import Literal

from bridge.core.model.limits import EventLimits
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.relay.batching import Encoded, EncodedBlock, EncodedRow, Targets
from bridge.errors import shortened
from bridge.records.digest import digest_header
from bridge.records.formats.base import UnencodableError
from bridge.records.formats.formatter import BlockError, Formatter
from bridge.records.headers import (
    APPENDED_HEADER_BYTES,
    HEADER_FRAME,
    LATE_HEADER,
    HeaderFactory,
    HeaderNameError,
)
from bridge.records.json_null import JSON_NULL, is_json_null
from bridge.records.lazy_records import LazyRecords
from bridge.records.outbound import OutboundRecord, new_record
from bridge.records.topic_names import TopicNames
from bridge.records.user_headers import all_with_user_headers

__all__ = [
    "SEND_TIME",
    "OutboundRecord",
    "RowEncoder",
    "TopicFacts",
    "exact_size",
    "mark_late",
    "unlimited_topic",
    "with_records",
]

_BATCH_OVERHEAD = 61
"""The size of a record batch's header in Kafka's message format 2."""

_OVERHEAD = _BATCH_OVERHEAD + 34
"""Adds the maximum size of a record's own fields: lengths, attributes, deltas, header count."""

SEND_TIME = 0
"""The timestamp that the producer replaces with the current time."""

_INT64_MAX = 2**63 - 1
_LIMITS = EventLimits()
_TAGS = attrgetter("tags")
_NO_TOPIC = (
    "it has no topic, because `columns.tags_column` is NULL or empty in its row. `topics.all` "
    "gives such rows a topic, to which `bridge cursors reanchor` then adds all older rows; "
    '`topics.exclude: [""]` drops them'
)


@dataclass(frozen=True, slots=True)
class TopicFacts:
    """The metadata and settings of a topic that the relay needs before it sends to it.

    Attributes:
        topic_id: Kafka's topic id, which changes if the topic is recreated.
        max_message_bytes: the broker's limit for a record batch.
        retention_ms, retention_bytes: -1 means forever.
        timestamp_before_max_ms, timestamp_after_max_ms: how far a record's timestamp may be from
            the broker's clock.
        append_time: the topic uses LogAppendTime, so no limit on timestamps applies.
        cleanup_policy: ``delete``, ``compact`` or both.
        replicas: of the partition with the fewest; 0 if unknown.
        min_in_sync: ``min.insync.replicas``; None if the cluster hides it.
        unclean_elections: a replica that is not in sync may become the leader.
    """

    name: str
    topic_id: str
    partitions: int
    max_message_bytes: int
    retention_ms: int
    timestamp_before_max_ms: int
    timestamp_after_max_ms: int
    append_time: bool
    cleanup_policy: str = "delete"
    retention_bytes: int = -1
    replicas: int = 0
    min_in_sync: int | None = None
    unclean_elections: bool = False

    @property
    def limits_time(self) -> bool:
        """Whether the topic rejects or deletes records because of their timestamp."""
        unlimited = min(self.timestamp_before_max_ms, self.timestamp_after_max_ms) >= _INT64_MAX
        return not self.append_time and (self.retention_ms >= 0 or not unlimited)

    def accepted_times(self, now_ms: int) -> tuple[int, int]:
        """Return the first and the last positive timestamp for which there is no `refusal`."""
        if self.append_time:
            return 1, _INT64_MAX
        kept_ms = self.retention_ms if self.retention_ms >= 0 else _INT64_MAX
        first = max(1, now_ms - min(kept_ms, self.timestamp_before_max_ms))
        return first, min(_INT64_MAX, now_ms + self.timestamp_after_max_ms)

    def refusal(self, timestamp_ms: int, now_ms: int) -> str | None:
        """Return why the topic would reject or delete a record with this timestamp, or None."""
        if self.append_time:
            return None
        age_ms = now_ms - timestamp_ms
        if 0 <= self.retention_ms < age_ms:
            return f"its time is older than retention.ms={self.retention_ms}: it would be deleted"
        if age_ms > self.timestamp_before_max_ms:
            limit = self.timestamp_before_max_ms
            return f"its time is older than message.timestamp.before.max.ms={limit} allows"
        if -age_ms > self.timestamp_after_max_ms:
            limit = self.timestamp_after_max_ms
            return f"its time is further ahead than message.timestamp.after.max.ms={limit} allows"
        return None


def unlimited_topic(name: str, partitions: int = 1) -> TopicFacts:
    """Return the facts of a topic that accepts any record, to encode rows for a comparison."""
    return TopicFacts(name, "", partitions, 2**31 - 1, -1, _INT64_MAX, _INT64_MAX, append_time=True)


# This runs for every event, and a named tuple's own constructor is twice as slow.
_row: Callable[[tuple[object, ...]], EncodedRow[OutboundRecord]] = partial(
    tuple.__new__, EncodedRow
)


_Tags = tuple[str, ...]

_Target = tuple[TopicFacts, str, tuple[tuple[tuple[str, int]], ...], int, bool]
"""A topic prepared for many rows: its settings and name, `((topic, partition),)` for each
partition, the maximum record size, and whether its records get the event time.

A plain tuple, which Python unpacks twice as fast as a named one.
"""

_Targets = tuple[_Target, ...] | str
"""The topics of a list of tags, or why a row with these tags cannot be sent."""


class _BlockTarget(dict[int, Targets]):
    """The topics of a list of tags. It maps a key's hash, modulo `period`, to the partitions.

    Attributes:
        max_bytes, first_ms, last_ms: the sizes and the timestamps that need no further check.
        event_times: the topics' answers to whether their records get the event time.
    """

    def __init__(self, topics: Sequence[_Target], max_bytes: int, now_ms: int) -> None:
        self._choices = [singles for _, _, singles, _, _ in topics]
        self.period = lcm(*map(len, self._choices))
        self.max_bytes = min([max_bytes, *(limit for _, _, _, limit, _ in topics)])
        self.event_times = {event_times for *_, event_times in topics}
        times = [facts.accepted_times(now_ms) for facts, *_, event_times in topics if event_times]
        self.first_ms = max([1, *(first_ms for first_ms, _ in times)])
        self.last_ms = min([_INT64_MAX, *(last_ms for _, last_ms in times)])

    def __missing__(self, key_hash: int) -> Targets:
        singles = (choices[key_hash % len(choices)] for choices in self._choices)
        found = tuple(partition for (partition,) in singles)
        self[key_hash] = found
        return found


class RowEncoder:
    """Encodes the rows of one journal.

    Args:
        names: maps tags to topics.
        source: the value of ``ce_source``.
        late: reserve room for the headers that the relay adds after the size check.
        limits: an event that exceeds them cannot be sent.
        stored_in: where a release reads an event again; appended to the reason for parking it.
        event_times: give records the event time as their timestamp, not the time of publishing.
            ``auto`` does so in each topic that does not limit timestamps.
        formatter: rewrites the raw records; None publishes them as they are.
        block_rows: the size of a block. One unusual row makes so many take the slow path.
        needs_topic: a row without tags cannot be sent, unless `names` excludes the empty tag.
    """

    def __init__(
        self,
        names: TopicNames,
        source: str,
        *,
        late: bool = False,
        limits: EventLimits = _LIMITS,
        stored_in: str | None = None,
        event_times: bool | Literal["auto"] = True,
        formatter: Formatter | None = None,
        block_rows: int = 250,
        needs_topic: bool = False,
    ) -> None:
        # A missing tag is no fault if the configuration gives such rows a topic, or excludes them.
        is_missing_tag_a_fault = not names.routes(()) and names.of_tag("") is not None
        self._needs_topic = needs_topic and is_missing_tag_a_fault
        self._block_rows = block_rows
        self._formatter = formatter
        self._event_times = event_times
        self._limits = limits
        self._max_payload_bytes = limits.payload_bytes
        self._stored_in = f"; it is read from {stored_in}" if stored_in else ""
        self._names = names
        self._headers = HeaderFactory(source, names.key_hash)
        self._reserved = APPENDED_HEADER_BYTES if late else 0

    def topics_of(self, rows: Sequence[JournalRow]) -> set[str]:
        """Return all topics of the rows, ignoring rows that are known to be unsendable."""
        return {name for names in self.topic_lists(rows) for name in names}

    def topic_lists(self, rows: Sequence[JournalRow]) -> list[tuple[str, ...]]:
        """Return the rows' topics, with one tuple per distinct set of tags, in row order."""
        found = {row.tags: None for row in rows if type(row) is not UnreadableRow}
        return [self._names.of_tags(tags) for tags in found if not self._tags_problem(tags)]

    def encode(
        self, rows: Sequence[JournalRow], topics: Mapping[str, TopicFacts | str], now_ms: int
    ) -> list[EncodedRow[OutboundRecord]]:
        """Encode rows in order. A row that cannot be sent has the reason in `problem`.

        Args:
            topics: the settings of each of the rows' topics, or why the topic cannot be used.
        """
        return self._encode_each(all_with_user_headers(rows), self._prepare(rows, topics), now_ms)

    def encode_page(
        self, rows: Sequence[JournalRow], topics: Mapping[str, TopicFacts | str], now_ms: int
    ) -> list[Encoded[OutboundRecord]]:
        """Like `encode`, but return the rows that can be sent in blocks, which is much faster."""
        prepared = self._prepare(rows, topics)
        rows = all_with_user_headers(rows)
        targets = {tags: self._block_target(found, now_ms) for tags, found in prepared.items()}
        encoded: list[Encoded[OutboundRecord]] = []
        for at in range(0, len(rows), self._block_rows):
            block_rows = rows[at : at + self._block_rows]
            try:
                if block := self._encode_block(block_rows, targets):
                    encoded.append(block)
                    continue
                each = self._encode_each(block_rows, prepared, now_ms)
            except BlockError as e:
                each = [
                    *self._encode_each(block_rows[: e.index], prepared, now_ms),
                    self._unfit(block_rows[e.index], e.error),
                    *self._encode_each(block_rows[e.index + 1 :], prepared, now_ms),
                ]
            # Rows that were encoded singly still travel as a block, unless one must be parked.
            _, _, _, records, sizes, partitions, problems, *_ = zip(*each, strict=True)
            if any(problems):
                encoded += each
            else:
                encoded.append(EncodedBlock(block_rows, records, sizes, partitions))
        return encoded

    def _prepare(
        self, rows: Sequence[JournalRow], topics: Mapping[str, TopicFacts | str]
    ) -> dict[_Tags, _Targets]:
        return {tags: self._targets(tags, topics) for tags in set(map(_TAGS, rows))}

    def _block_target(self, targets: _Targets, now_ms: int) -> _BlockTarget | None:
        if isinstance(targets, str):
            return None
        return _BlockTarget(targets, self._max_payload_bytes, now_ms)

    def _encode_block(
        self, rows: Sequence[JournalRow], targets: Mapping[_Tags, _BlockTarget | None]
    ) -> EncodedBlock[OutboundRecord] | None:
        """Return a block if each row is well within all limits. Raises `BlockError`.

        This is the fast path: it checks whole columns, and builds no record. At any doubt it
        returns None, and `_encode_one`, which has all the rules, decides about each row.
        """
        if (formatter := self._formatter) and not formatter.formats_blocks:
            return None
        columns = list(zip(*rows, strict=True))
        _, _, payloads, tags, times, *_ = columns
        distinct = set(tags)
        used = {tags: target for tags in distinct if (target := targets[tags]) is not None}
        has_unusable_topic = len(used) < len(distinct)
        if has_unusable_topic or not all(payloads) or UnreadableRow in map(type, rows):
            return None
        if self._names.compacted and JSON_NULL in payloads:  # it may be a tombstone
            return None
        if (parts := self._headers.parts(columns)) is None:
            return None
        keys, hashes, kinds, header_sizes, metadata = parts
        sizes = [
            _OVERHEAD + len(key) + len(payload) + size
            for key, payload, size in zip(keys, payloads, header_sizes, strict=True)
        ]
        largest, first_ms, last_ms = max(sizes), min(times), max(times)
        for target in used.values():
            if largest > target.max_bytes or first_ms < target.first_ms or last_ms > target.last_ms:
                return None
            if len(target.event_times) > 1:  # a block has one timestamp for a row's records
                return None
        partitions = [
            target[key_hash % target.period]
            for target, key_hash in zip(map(used.__getitem__, tags), hashes, strict=True)
        ]
        sent_ms: Sequence[int] = times
        if untimed := {tags for tags, target in used.items() if False in target.event_times}:
            sent_ms = [SEND_TIME if t in untimed else ms for t, ms in zip(tags, times, strict=True)]
        records = LazyRecords(self._headers, rows, keys, kinds, partitions, sent_ms, metadata)
        if formatter:
            if (formatted := formatter.format_block(records)) is None:
                return None
            records, sizes = formatted, _formatted_sizes(formatted)
            if max(sizes) > min(target.max_bytes for target in used.values()):
                return None
        sizes_in_all_topics = list(map(mul, sizes, map(len, partitions), strict=True))
        return EncodedBlock(rows, records, sizes_in_all_topics, partitions)

    def _encode_each(
        self, rows: Sequence[JournalRow], prepared: Mapping[_Tags, _Targets], now_ms: int
    ) -> list[EncodedRow[OutboundRecord]]:
        return [
            self._unreadable(row, prepared[row.tags])
            if type(row) is UnreadableRow
            else self._encode_one(row, prepared[row.tags], now_ms)
            for row in rows
        ]

    def _tags_problem(self, tags: tuple[str, ...]) -> str | None:
        if len(tags) > self._limits.tags:
            return f"its {len(tags)} tags exceed relay.max_tags={self._limits.tags}"
        try:
            "".join(tags).encode()
        except UnicodeEncodeError:
            return "it holds text that is not Unicode (in a tag)"
        if (tag := self._names.unmapped(tags)) is not None:
            return f"topics.map lacks its tag {shortened(repr(tag))}"
        return None

    def _unreadable(self, row: UnreadableRow, targets: _Targets) -> EncodedRow[OutboundRecord]:
        if row.tags_known and not targets:
            return _unrouted(row)
        return self._unsendable(row, row.payload_bytes, row.reason)

    def _unfit(self, row: JournalRow, error: UnencodableError) -> EncodedRow[OutboundRecord]:
        key, _, _, headers_size = self._headers.envelope(row)
        size = _OVERHEAD + len(key) + len(row.payload or b"") + headers_size
        return self._unsendable(row, size, str(error), error.code)

    def _unsendable(
        self, row: JournalRow, size: int, why: str | None, code: str | None = None
    ) -> EncodedRow[OutboundRecord]:
        event = f"{shortened(repr(row.persistence_id))}/{row.sequence_nr} ({size} bytes)"
        problem = f"event {event} cannot be sent: {why}{self._stored_in}"
        return EncodedRow(
            row.persistence_id, row.sequence_nr, row.place, (), size, (), problem, row, code
        )

    def _targets(self, tags: tuple[str, ...], topics: Mapping[str, TopicFacts | str]) -> _Targets:
        """Return the topics of these tags, or why one of them cannot be used."""
        if problem := self._tags_problem(tags):
            # A row that would go to no topic anyway is skipped, not parked.
            return problem if self._names.routes(tags) else ()
        if self._needs_topic and not tags:
            return _NO_TOPIC
        targets = []
        for name in self._names.of_tags(tags):
            # Only unreadable rows have topics that were not looked up.
            facts = topics.get(name, f"topic {name} is unknown")
            if isinstance(facts, str):
                return facts
            singles = tuple(((name, p),) for p in range(facts.partitions))
            limit = facts.max_message_bytes - self._reserved
            is_auto = self._event_times == "auto"
            event_times = not facts.limits_time if is_auto else bool(self._event_times)
            targets.append((facts, name, singles, limit, event_times))
        return tuple(targets)

    def _has_compacted_topic(self, row: JournalRow) -> bool:
        return any(map(self._names.is_compacted, self._names.of_tags(row.tags)))

    def _encode_one(
        self, row: JournalRow, targets: _Targets, now_ms: int
    ) -> EncodedRow[OutboundRecord]:
        persistence_id, sequence_nr, payload, _, timestamp_ms, _, _, _, sort_key = row
        if not targets:
            return _unrouted(row)
        formatter = self._formatter
        deletes_everywhere = payload is None and self._has_compacted_topic(row)
        publishes_null = deletes_everywhere or (formatter and formatter.publishes_null)
        if payload is None and not publishes_null:
            why = "its payload is NULL, which is a deletion only in topics.compacted"
            return self._unsendable(row, 0, why)
        size = len(payload) if payload else 0
        if size > self._max_payload_bytes:  # SQL readers have not even fetched it
            return self._unsendable(row, size, self._limits.size_problem(size, 0))
        try:
            key, key_hash, headers, headers_size = self._headers.envelope(row)
        except (UnicodeEncodeError, HeaderNameError) as e:
            return self._unsendable(row, size, _header_problem(e))
        size += _OVERHEAD + len(key) + headers_size
        if isinstance(targets, str):
            return self._unsendable(row, size, targets)
        timestamp_ms = _valid_timestamp(timestamp_ms)
        records: tuple[OutboundRecord, ...] = ()
        partitions: tuple[tuple[str, int], ...] = ()
        total = 0
        # JSON's null deletes the key in a compacted topic. Unlike NULL it is a valid value, so the
        # consumers of the row's other topics still get it.
        deletes_if_compacted = is_json_null(payload, row.content_type)
        for facts, topic, singles, limit, event_times in targets:
            partition = key_hash % len(singles)
            sent_ms = timestamp_ms if event_times else SEND_TIME
            record = new_record((topic, partition, key, payload, sent_ms, headers))
            deletes = (
                self._names.is_compacted(topic) if deletes_if_compacted else deletes_everywhere
            )
            if formatter:
                try:
                    record = formatter.format(row, record, len(singles), deletes=deletes)
                except UnencodableError as e:
                    return self._unfit(row, e)
                partition, size = record.partition, _size_bound(record)
            elif deletes and payload is not None:
                record = _without_value(row, record)
                size = _size_bound(record)
            # `size` is an upper bound, so only a record near the limit is measured exactly.
            if size > limit and (exact := exact_size(record)) > limit:
                why = f"topic {facts.name} takes max.message.bytes={facts.max_message_bytes}"
                return self._unsendable(row, exact, why)
            if (
                event_times
                and facts.limits_time
                and (refusal := facts.refusal(timestamp_ms, now_ms))
            ):
                return self._unsendable(row, size, f"topic {facts.name}: {refusal}")
            records += (record,)
            partitions += singles[partition]
            total += size
        return _row(
            (persistence_id, sequence_nr, sort_key, records, total, partitions, None, row, None)
        )


def _valid_timestamp(timestamp_ms: int) -> int:
    """Return the nearest time that a record can have: librdkafka replaces 0; Java rejects less."""
    return min(max(timestamp_ms, 1), _INT64_MAX)


def _without_value(row: JournalRow, raw: OutboundRecord) -> OutboundRecord:
    """Return a raw record as a tombstone that still compares equal to its row's payload."""
    return raw._replace(value=None, headers=[*raw.headers, digest_header(row, None)])


def _header_problem(error: UnicodeEncodeError | HeaderNameError) -> str:
    if isinstance(error, UnicodeEncodeError):
        return f"it holds text that is not Unicode ({error})"
    return f"its metadata has the name {shortened(str(error))}, which holds U+0000"


def mark_late(row: EncodedRow[OutboundRecord]) -> EncodedRow[OutboundRecord]:
    """Return the row with its records marked as out of order."""
    records = (
        record
        if LATE_HEADER in record.headers
        else record._replace(headers=[*record.headers, LATE_HEADER])
        for record in row.records
    )
    return row._replace(records=tuple(records))


def with_records(
    row: EncodedRow[OutboundRecord], records: tuple[OutboundRecord, ...]
) -> EncodedRow[OutboundRecord]:
    """Return a row that is sent as these records."""
    return row._replace(
        records=records,
        size=sum(exact_size(record) for record in records),
        partitions=tuple((record.topic, record.partition) for record in records),
        problem=None,
    )


def exact_size(record: OutboundRecord) -> int:
    """Return the size of an uncompressed batch of just this record, in message format 2."""
    fields = [record.key, record.value or b""]
    for name, value in record.headers:
        fields += [name.encode(), value.encode() if isinstance(value, str) else value or b""]
    # The attributes and the deltas of the time and the offset take one byte each.
    body = 3 + _varint_length(len(record.headers))
    body += sum(_varint_length(len(field)) + len(field) for field in fields)
    return _BATCH_OVERHEAD + _varint_length(body) + body


def _size_bound(record: OutboundRecord) -> int:
    """Return an upper bound of `exact_size`, at a fraction of its cost."""
    _, _, key, value, _, headers = record
    try:
        text = "".join(map("".join, headers))  # type: ignore[arg-type]
    except TypeError:  # a value is bytes or null
        return exact_size(record)
    size = len(text.encode()) + (HEADER_FRAME + 2) * len(headers)
    return _OVERHEAD + len(key) + len(value or b"") + size


def _formatted_sizes(records: LazyRecords) -> list[int]:
    """Return an upper bound of `exact_size` for each row."""
    # The key is also in three headers.
    columns = zip(records.rows, records.keys, records.kinds, records.framed_metadata, strict=True)
    return [
        _OVERHEAD + 4 * len(key) + len(row.payload or b"") + kind.size + len(last_headers)
        for row, key, kind, last_headers in columns
    ]


def _varint_length(number: int) -> int:
    """Return the size of a non-negative number as a zigzag varint."""
    bits = (2 * number).bit_length()
    return max(1, (bits + 6) // 7)


def _unrouted(row: JournalRow) -> EncodedRow[OutboundRecord]:
    return EncodedRow(row.persistence_id, row.sequence_nr, row.place, (), 0, (), None, row)
