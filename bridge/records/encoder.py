"""Encode a block of rows as one record for each row and topic; a single row is a block of one.

Each rule looks at whole columns. If a row breaks one before it is formatted, the block is halved
until that row is alone. A format must see each record only once, so the later rules name records.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from itertools import accumulate, chain, compress, count, pairwise, repeat
from operator import getitem
from typing import Literal, NamedTuple, cast

from bridge.core.model.columns import Rows
from bridge.core.model.limits import EventLimits
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.core.relay.batching import Encoded, EncodedBlock, EncodedRow, Targets, single_rows
from bridge.errors import shortened
from bridge.records.digest import digest_header
from bridge.records.formats.formatter import Formatter
from bridge.records.headers import (
    APPENDED_HEADER_BYTES,
    HeaderFactory,
    HeaderNameError,
    LastHeaders,
)
from bridge.records.json_null import is_json_null
from bridge.records.outbound import SEND_TIME, OutboundRecord, exact_size
from bridge.records.partitioning import partitions_of
from bridge.records.record_block import RecordBlock, RecordsByRow
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames
from bridge.records.user_headers import all_with_user_headers

__all__ = ["RowEncoder"]

_INT64_MAX = 2**63 - 1
_LIMITS = EventLimits()
_CACHED_TOPICS = 1_024
_NULL_PAYLOAD = "its payload is NULL, which is a deletion only in topics.compacted"
_NO_TOPIC = (
    "it has no topic, because `columns.tags_column` is NULL or empty in its row. `topics.all` "
    "gives such rows a topic, to which `bridge cursors reanchor` then adds all older rows; "
    '`topics.exclude: [""]` drops them'
)


_Tags = tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Topic:
    """A topic, prepared for many records.

    Attributes:
        targets: ``((topic, partition),)`` for each partition.
        max_bytes: the size of the largest record.
        has_event_times: its records get the event time.
    """

    facts: TopicFacts
    name: str
    targets: Sequence[Targets]
    max_bytes: int
    has_event_times: bool
    is_compacted: bool


_Route = tuple[_Topic, ...] | str
"""The topics of a list of tags, or why a row with these tags cannot be sent."""


class _Problem(NamedTuple):
    """Why a row cannot be sent, worded to follow "cannot be sent: "; and its size in bytes."""

    why: str
    size: int
    code: str | None = None


class _UnsendableError(Exception):
    """A row of a block cannot be sent."""

    def __init__(self, why: str, size: int) -> None:
        self.problem = _Problem(why, size)


class _Copies:
    """Each row once for each of its topics, in order.

    Attributes:
        topics: that of each copy.
        distinct: each of them at least once.
        starts: the index of each row's first copy, and that after the last row's.
    """

    def __init__(self, tags: Sequence[_Tags], routes: Mapping[_Tags, tuple[_Topic, ...]]) -> None:
        of_rows = list(map(routes.__getitem__, tags))
        self.topics = list(chain.from_iterable(of_rows))
        self.distinct = list(chain.from_iterable(routes.values()))
        self.starts: Sequence[int] = range(len(tags) + 1)
        self._rows: Sequence[int] = range(len(tags))
        self._is_one_each = all(len(route) == 1 for route in routes.values())
        if not self._is_one_each:
            counts = list(map(len, of_rows))
            self.starts = list(accumulate(counts, initial=0))
            self._rows = list(chain.from_iterable(map(repeat, count(), counts, strict=False)))

    def row_of(self, copy: int) -> int:
        """Return the index of a copy's row."""
        return self._rows[copy]

    def pick[T](self, of_rows: Sequence[T]) -> Sequence[T]:
        """Return a column of the rows as one of the copies."""
        return of_rows if self._is_one_each else list(map(of_rows.__getitem__, self._rows))

    def summed[T: (int, Targets)](self, of_copies: Sequence[T], nothing: T) -> Sequence[T]:
        """Return a column of the copies as one of the rows."""
        if self._is_one_each:
            return of_copies
        return [sum(of_copies[start:end], nothing) for start, end in pairwise(self.starts)]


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
        block_rows: the most rows in a block. A transaction that is cut short ends with one.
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
        block_rows: int = 1_000,
        needs_topic: bool = False,
    ) -> None:
        # A missing tag is no fault if the configuration gives such rows a topic, or excludes them.
        is_missing_tag_a_fault = not names.routes(()) and names.of_tag("") is not None
        self._needs_topic = needs_topic and is_missing_tag_a_fault
        self._block_rows = block_rows
        self._formatter = formatter
        self._event_times = event_times
        self._limits = limits
        self._stored_in = f"; it is read from {stored_in}" if stored_in else ""
        self._names = names
        self._headers = HeaderFactory(source)
        self._reserved = APPENDED_HEADER_BYTES if late else 0

    def topics_of(self, rows: Sequence[JournalRow]) -> set[str]:
        """Return all topics of the rows, ignoring rows that are known to be unsendable."""
        return {name for names in self.topic_lists(rows) for name in names}

    def topic_lists(self, rows: Sequence[JournalRow]) -> list[tuple[str, ...]]:
        """Return the rows' topics, with one tuple per distinct set of tags, in row order."""
        found = dict.fromkeys(Rows.of(rows).readable().tags)
        return [self._names.of_tags(tags) for tags in found if not self._tags_problem(tags)]

    def encode(
        self, rows: Sequence[JournalRow], topics: Mapping[str, TopicFacts | str], now_ms: int
    ) -> list[EncodedRow[OutboundRecord]]:
        """Like `encode_page`, but return each row by itself."""
        return single_rows(self.encode_page(rows, topics, now_ms))

    def encode_page(
        self, rows: Sequence[JournalRow], topics: Mapping[str, TopicFacts | str], now_ms: int
    ) -> list[Encoded[OutboundRecord]]:
        """Encode rows in order, as blocks. A row that cannot be sent is single, with its `problem`.

        Args:
            topics: the settings of each of the rows' topics, or why the topic cannot be used.

        Raises:
            BridgeError: the schema registry failed.
        """
        page = all_with_user_headers(Rows.of(rows))
        routes = {tags: self._route(tags, topics) for tags in set(page.tags)}
        encoded: list[Encoded[OutboundRecord]] = []
        for at in range(0, len(page), self._block_rows):
            encoded += self._encode_block(page[at : at + self._block_rows], routes, now_ms)
        return encoded

    # --- topics ------------------------------------------------------------------------------

    def _route(self, tags: _Tags, topics: Mapping[str, TopicFacts | str]) -> _Route:
        if problem := self._tags_problem(tags):
            # A row that would go to no topic anyway is skipped, not parked.
            return problem if self._names.routes(tags) else ()
        if self._needs_topic and not tags:
            return _NO_TOPIC
        route = []
        for name in self._names.of_tags(tags):
            # Only unreadable rows have topics that were not looked up.
            facts = topics.get(name, f"topic {name} is unknown")
            if isinstance(facts, str):
                return facts
            route.append(self._prepared(name, facts))
        return tuple(route)

    def _prepared(self, name: str, facts: TopicFacts) -> _Topic:
        is_auto = self._event_times == "auto"
        return _Topic(
            facts,
            name,
            targets=_targets_of(name, facts.partitions),
            max_bytes=facts.max_message_bytes - self._reserved,
            has_event_times=not facts.limits_time if is_auto else bool(self._event_times),
            is_compacted=self._names.is_compacted(name),
        )

    def _tags_problem(self, tags: _Tags) -> str | None:
        if len(tags) > self._limits.tags:
            return f"its {len(tags)} tags exceed relay.max_tags={self._limits.tags}"
        try:
            "".join(tags).encode()
        except UnicodeEncodeError:
            return "it holds text that is not Unicode (in a tag)"
        if (tag := self._names.unmapped(tags)) is not None:
            return f"topics.map lacks its tag {shortened(repr(tag))}"
        return None

    def _has_compacted_topic(self, tags: _Tags) -> bool:
        return any(map(self._names.is_compacted, self._names.of_tags(tags)))

    # --- a block -----------------------------------------------------------------------------

    def _encode_block(
        self, rows: Rows, routes: Mapping[_Tags, _Route], now_ms: int
    ) -> Iterator[Encoded[OutboundRecord]]:
        try:
            raw, copies = self._raw_records(rows, routes)
        except _UnsendableError as e:
            problem = e.problem
        else:
            yield from self._finished(rows, raw, copies, now_ms)
            return
        if half := len(rows) // 2:
            yield from self._encode_block(rows[:half], routes, now_ms)
            yield from self._encode_block(rows[half:], routes, now_ms)
            return
        [row] = rows
        may_have_topic = routes[row.tags] or (isinstance(row, UnreadableRow) and not row.tags_known)
        yield self._unsendable(row, problem) if may_have_topic else _unrouted(row)

    def _raw_records(
        self, rows: Rows, routes: Mapping[_Tags, _Route]
    ) -> tuple[RecordBlock, _Copies]:
        """Return the rows' records in format ``raw``, or raise `_UnsendableError`."""
        payload_bytes = self._require_payloads(rows)
        try:
            keys = list(map(str.encode, rows.persistence_ids))
            own, last = self._headers.own(rows), self._headers.last(rows.metadata)
        except (UnicodeEncodeError, HeaderNameError) as e:
            raise _UnsendableError(_header_problem(e), payload_bytes) from None
        of_rows = RecordBlock([()] * len(rows), keys, rows.payloads, rows.timestamps_ms, own, last)

        usable = {}
        for tags in set(rows.tags):
            if isinstance(route := routes[tags], str):
                raise _UnsendableError(route, max(of_rows.size_bounds()))
            usable[tags] = route
        copies = _Copies(rows.tags, usable)
        raw = of_rows.picked(copies.pick)
        targets = self._targets(raw.keys, copies)
        return raw._replace(targets=targets, timestamps_ms=_timestamps(raw, copies)), copies

    def _require_payloads(self, rows: Rows) -> int:
        """Return the size of the largest payload, or raise `_UnsendableError`."""
        for at in rows.unreadable():
            row = cast("UnreadableRow", rows[at])
            raise _UnsendableError(row.reason, row.payload_bytes)
        if not (self._formatter and self._formatter.publishes_null):
            is_null = [payload is None for payload in rows.payloads]
            if not all(map(self._has_compacted_topic, set(compress(rows.tags, is_null)))):
                raise _UnsendableError(_NULL_PAYLOAD, 0)
        largest = max(map(len, filter(None, rows.payloads)), default=0)
        if why := self._limits.size_problem(largest, 0):  # SQL readers have not even fetched it
            raise _UnsendableError(why, largest)
        return largest

    def _targets(self, keys: Sequence[bytes], copies: _Copies) -> list[Targets]:
        choices = [topic.targets for topic in copies.topics]
        partitions = partitions_of(self._names.key_hash, keys, map(len, choices))
        return list(map(getitem, choices, partitions, strict=True))

    def _finished(
        self, rows: Rows, raw: RecordBlock, copies: _Copies, now_ms: int
    ) -> Iterator[Encoded[OutboundRecord]]:
        """Format and check the records, and cut the block at each row that cannot be sent."""
        block, problems = self._formatted(rows, raw, copies)
        sizes = block.size_bounds()
        refused = chain(
            _oversized(block, sizes, copies), _refused_times(block, sizes, copies, now_ms)
        )
        for copy, problem in refused:
            problems.setdefault(copy, problem)
        whole = EncodedBlock(
            rows,
            RecordsByRow(block, copies.starts),
            copies.summed(sizes, 0),
            copies.summed(block.targets, ()),
        )
        done = 0
        for copy in sorted(problems):
            if (at := copies.row_of(copy)) < done:  # the row's first problem counts
                continue
            if done < at:
                yield whole[done:at]
            yield self._unsendable(rows[at], problems[copy])
            done = at + 1
        if done < len(rows):
            yield whole[done:] if done else whole

    def _formatted(
        self, rows: Rows, raw: RecordBlock, copies: _Copies
    ) -> tuple[RecordBlock, dict[int, _Problem]]:
        """Return the records to publish, and the problem of each that does not fit the format."""
        tombstones = self._tombstones(rows, copies)
        if self._formatter is None or not copies.topics:
            return _without_values(raw, tombstones, rows, copies), {}
        block, errors = self._formatter.format(Rows.of(copies.pick(rows)), raw, tombstones)
        if block.own is None:  # the keys may have changed
            block = block._replace(targets=self._targets(block.keys, copies))
        sizes = raw.size_bounds() if errors else ()
        return block, {at: _Problem(str(e), sizes[at], e.code) for at, e in errors.items()}

    def _tombstones(self, rows: Rows, copies: _Copies) -> set[int]:
        """Return the copies that delete their key.

        NULL does so in all topics of a row that has a compacted one. JSON's null is a valid value,
        so the consumers of the row's other topics still get it.
        """
        if not any(topic.is_compacted for topic in copies.distinct):
            return set()
        columns = map(copies.pick, (rows.payloads, rows.content_types, rows.tags))
        return {
            at
            for at, topic, payload, content_type, tags in zip(
                count(), copies.topics, *columns, strict=False
            )
            if (payload is None and self._has_compacted_topic(tags))
            or (topic.is_compacted and is_json_null(payload, content_type))
        }

    def _unsendable(self, row: JournalRow, problem: _Problem) -> EncodedRow[OutboundRecord]:
        why, size, code = problem
        event = f"{shortened(repr(row.persistence_id))}/{row.sequence_nr} ({size} bytes)"
        text = f"event {event} cannot be sent: {why}{self._stored_in}"
        return _unrouted(row)._replace(size=size, problem=text, problem_code=code)


@lru_cache(_CACHED_TOPICS)
def _targets_of(topic: str, partitions: int) -> Sequence[Targets]:
    return [((topic, partition),) for partition in range(partitions)]


def _timestamps(raw: RecordBlock, copies: _Copies) -> Sequence[int]:
    """Return the records' timestamps, from their event times."""
    times = raw.timestamps_ms
    if times and not 1 <= min(times) <= max(times) <= _INT64_MAX:
        # The nearest time that a record can have: librdkafka replaces 0, and Java rejects less.
        times = [min(max(time_ms, 1), _INT64_MAX) for time_ms in times]
    if not all(topic.has_event_times for topic in copies.distinct):
        pairs = zip(copies.topics, times, strict=True)
        times = [time_ms if topic.has_event_times else SEND_TIME for topic, time_ms in pairs]
    return times


def _without_values(
    raw: RecordBlock, tombstones: set[int], rows: Rows, copies: _Copies
) -> RecordBlock:
    """Make raw records tombstones that still compare equal to their rows' payloads."""
    with_value = [at for at in tombstones if raw.values[at] is not None]
    if not with_value:
        return raw
    values, last = list(raw.values), list(raw.last.lists)
    for at in with_value:
        values[at] = None
        last[at] = [*last[at], digest_header(rows[copies.row_of(at)], None)]
    return raw._replace(values=values, last=LastHeaders.of(last))


def _oversized(
    block: RecordBlock, sizes: Sequence[int], copies: _Copies
) -> Iterator[tuple[int, _Problem]]:
    """`sizes` are upper bounds, so only a record near its limit is measured exactly."""
    if not sizes or max(sizes) <= min(topic.max_bytes for topic in copies.distinct):
        return
    for at, (topic, size) in enumerate(zip(copies.topics, sizes, strict=True)):
        if size > topic.max_bytes and (exact := exact_size(block.record(at))) > topic.max_bytes:
            why = (
                f"topic {topic.facts.name} takes max.message.bytes={topic.facts.max_message_bytes}"
            )
            yield at, _Problem(why, exact)


def _refused_times(
    block: RecordBlock, sizes: Sequence[int], copies: _Copies, now_ms: int
) -> Iterator[tuple[int, _Problem]]:
    if not any(topic.has_event_times and topic.facts.limits_time for topic in copies.distinct):
        return
    for at, (topic, time_ms) in enumerate(zip(copies.topics, block.timestamps_ms, strict=True)):
        if topic.has_event_times and (why := topic.facts.refusal(time_ms, now_ms)):
            yield at, _Problem(f"topic {topic.facts.name}: {why}", sizes[at])


def _header_problem(error: UnicodeEncodeError | HeaderNameError) -> str:
    if isinstance(error, UnicodeEncodeError):
        return f"it holds text that is not Unicode ({error})"
    return f"its metadata has the name {shortened(str(error))}, which holds U+0000"


def _unrouted(row: JournalRow) -> EncodedRow[OutboundRecord]:
    return EncodedRow(row.persistence_id, row.sequence_nr, row.place, (), 0, (), None, row)
