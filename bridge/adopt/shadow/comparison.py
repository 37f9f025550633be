"""Pair a stream of rows with a stream of records, and count how they differ. No I/O.

A row waits until its record arrives. Equal values find each other through a dictionary. Only the
records that are left over need the slower search by which `discover` finds their rows.
"""

from collections import Counter, OrderedDict, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count, islice
from typing import Final, NamedTuple

from cachetools import FIFOCache

from bridge.admin.text import printable
from bridge.adopt.discover.sample import encoded_rows
from bridge.adopt.discover.tables import SampledRow, TableFacts
from bridge.adopt.learning.pairing import RowIndex
from bridge.adopt.learning.proof import Contrast, RecordComparer
from bridge.config import Config
from bridge.core.plurals import count_of
from bridge.core.relay.batching import EncodedRow
from bridge.errors import shortened
from bridge.kafka.consume.ranges import LogRecord
from bridge.records.outbound import OutboundRecord
from bridge.redact import redact

__all__ = ["ShadowComparison", "ShadowReport"]

_MAX_WAITING: Final = 20_000
_MAX_WAITING_BYTES: Final = 32 * 2**20
_KEPT_RECORD_BYTES: Final = 16 * 2**20
_RECORD_OVERHEAD: Final = 500
_SEARCHED_ROWS: Final = 2_000
_RIVALS: Final = 100
"""Of the waiting rows with a record's value, so many are compared with it."""

_PARKED_DELETION: Final = 0
"""Stands for the content of a row without a payload, for which a poller may send a tombstone."""

_EXAMPLES: Final = 3
_MAX_KINDS: Final = 20
_OTHER_KINDS: Final = "further parts"
_LOST: Final = "lost"


@dataclass
class ShadowReport:
    """The result of a shadow run.

    Attributes:
        rows, records: those that were seen.
        reproduced: the records that bridge would have sent too.
        differing: the other records that have a row, by the first part that differs.
        lost: the rows without a record, although a later row has one.
        waiting: the other rows without a record.
        without_row: the records of earlier rows, of other producers, and the poller's repeats.
        examples: by the keys of `differing`, and for `lost`. They quote rows and records.
        limit: see `RowFeed`.
    """

    rows: int = 0
    records: int = 0
    reproduced: int = 0
    differing: Counter[str] = field(default_factory=Counter)
    lost: int = 0
    waiting: int = 0
    without_row: int = 0
    examples: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))
    limit: str | None = None

    @property
    def counts(self) -> str:
        """The result so far, without any value of a row or a record."""
        others = (
            (self.differing.total(), "differs", "differ"),
            (self.lost, "row was passed over by the poller", "rows were passed over by the poller"),
            (self.waiting, "row still waits for it", "rows still wait for it"),
            (
                self.without_row,
                "record is of an older row or another producer",
                "records are of older rows or other producers",
            ),
        )
        results = [count_of(self.reproduced, "agrees", "agree")]
        results += [count_of(count, one, many) for count, one, many in others if count]
        seen = f"{count_of(self.rows, 'new row')} and {count_of(self.records, 'record')}"
        return f"{seen}: {', '.join(results)}"

    @property
    def has_differences(self) -> bool:
        """Whether bridge would have sent anything that the poller has not."""
        return bool(self.differing or self.lost)

    def details(self) -> Iterator[str]:
        """Yield a sentence for each kind of difference, with its examples."""
        for part, number in self.differing.most_common():
            records = count_of(number, "record differs", "records differ")
            yield f"{records} in {part}: {'; '.join(self.examples[part])}"
        if self.lost:
            examples = "; ".join(self.examples[_LOST])
            rows = count_of(self.lost, "row has", "rows have")
            yield f"{rows} no record, but would get one from bridge: {examples}"


class _WaitingRow(NamedTuple):
    row: SampledRow
    encoded: EncodedRow[OutboundRecord]
    contents: Sequence[int]
    size: int


class ShadowComparison:
    """Its memory is bounded: if too many rows wait, the oldest count as being without a record.

    Args:
        partitions: the partition count of each topic; the caller keeps it up to date.
    """

    def __init__(
        self, config: Config, journal: str, table: TableFacts, partitions: Mapping[str, int]
    ) -> None:
        self._config = config
        self._journal = journal
        self._table = table
        self._partitions = partitions
        self._comparer = RecordComparer(config, journal)
        self._numbers = count()
        self._waiting: OrderedDict[int, _WaitingRow] = OrderedDict()
        self._waiting_bytes = 0
        self._by_content: dict[int, dict[int, None]] = defaultdict(dict)
        self._unpaired: list[LogRecord] = []
        self._without_row = FIFOCache[int, LogRecord](_KEPT_RECORD_BYTES, _size_of)
        self._last_paired = -1
        self.report = ShadowReport()

    @property
    def is_settled(self) -> bool:
        """Whether no row waits for its record."""
        return not self._waiting

    def topics_of(self, rows: Sequence[SampledRow]) -> set[str]:
        """Return the topics to which bridge would send rows."""
        return {record.topic for row in self._encoded(rows) for record in row.records}

    def add_rows(self, rows: Sequence[SampledRow]) -> None:
        """Let new rows wait, except those that the configuration leaves out."""
        for row, encoded in zip(rows, self._encoded(rows), strict=True):
            self.report.rows += 1
            number = next(self._numbers)
            contents = [self._content(own.topic, own.value) for own in encoded.records]
            if encoded.problem and encoded.source and encoded.source.payload is None:
                contents = [_PARKED_DELETION]
            size = sum(len(value or "") for value in row.values())
            self._waiting[number] = _WaitingRow(row, encoded, contents, size)
            self._waiting_bytes += size
            for content in contents:
                self._by_content[content][number] = None
            self._pair_late(number)
            while len(self._waiting) > _MAX_WAITING or self._waiting_bytes > _MAX_WAITING_BYTES:
                self._give_up(next(iter(self._waiting)))

    def add_records(self, records: Iterable[LogRecord]) -> None:
        """Pair records. One that finds no row gets a second chance, as a log may lag."""
        earlier = [record for record in self._unpaired if not self._pair_equal(record)]
        self._unpaired = []
        for record in records:
            self.report.records += 1
            if not self._pair_equal(record):
                self._unpaired.append(record)
        self._pair_similar(earlier)

    def finish(self) -> ShadowReport:
        """Count what is left."""
        self.add_records(())
        for number in list(self._waiting):
            self._give_up(number)
        return self.report

    def _encoded(self, rows: Sequence[SampledRow]) -> list[EncodedRow[OutboundRecord]]:
        return encoded_rows(self._config, self._journal, self._table, rows, self._partitions)

    def _content(self, topic: str, value: bytes | None) -> int:
        return hash((topic, self._comparer.canonical_value(value)))

    def _pair_equal(self, record: LogRecord) -> bool:
        """Pair a record with a row of its value: the first that agrees, or else the first.

        Many keys can have one value, such as a tombstone's. So a row of another key is left to the
        search, which needs a distinctive value for it.
        """
        rivals = self._by_content.get(self._content(record.topic, record.value), ())
        if not rivals and record.value is None:
            rivals = self._by_content.get(_PARKED_DELETION, ())
        first: tuple[int, Contrast | None] | None = None
        for number in islice(rivals, _RIVALS):
            waiting = self._waiting[number]
            difference = self._comparer.difference(record, waiting.encoded)
            if difference is None:
                first = number, None
                break
            if first is None and not difference.is_in_key:
                first = number, difference
        if first is not None:
            self._count(record, *first)
        return first is not None

    def _pair_similar(self, records: Sequence[LogRecord]) -> None:
        if not records:
            return
        numbers = list(islice(reversed(self._waiting), _SEARCHED_ROWS))
        table = replace(self._table, rows=tuple(self._waiting[number].row for number in numbers))
        layout = self._config.journals[self._journal].effective_layout
        payload = None if layout.payload == layout.identity else layout.payload
        left = {id(record): record for record in records}
        for pair in RowIndex(table, payload).pairs(records):
            if waiting := self._waiting.get(number := numbers[pair.row_number]):
                difference = self._comparer.difference(pair.record, waiting.encoded)
                if pair.is_distinctive or not (difference and difference.is_in_key):
                    self._count(left.pop(id(pair.record)), number, difference)
        self.report.without_row += len(left)
        for record in left.values():
            self._without_row[self._content(record.topic, record.value)] = record

    def _pair_late(self, number: int) -> None:
        """Pair a row that a lagging log has shown only well after its record."""
        waiting = self._waiting[number]
        for content in waiting.contents:
            record = self._without_row.get(content)
            if record and self._comparer.difference(record, waiting.encoded) is None:
                self.report.without_row -= 1
                self._count(self._without_row.pop(content), number, None)
                return

    def _count(self, record: LogRecord, number: int, difference: Contrast | None) -> None:
        report = self.report
        self._remove(number)
        self._last_paired = max(self._last_paired, number)
        if difference is None:
            report.reproduced += 1
            return
        is_listed = difference.part in report.differing or len(report.differing) < _MAX_KINDS
        part = printable(difference.part) if is_listed else _OTHER_KINDS
        report.differing[part] += 1
        place = f"{record.topic}[{record.partition}]@{record.offset}"
        self._add_example(part, f"at {place}, {difference.text}")

    def _give_up(self, number: int) -> None:
        waiting = self._remove(number)
        if not (waiting.encoded.records or waiting.encoded.problem):  # neither sends it
            return
        if number > self._last_paired:
            self.report.waiting += 1
            return
        self.report.lost += 1
        key = ", ".join(map(str, self._table.key_of(waiting.row)))
        self._add_example(_LOST, f"the row {shortened(redact(key))}")

    def _remove(self, number: int) -> _WaitingRow:
        waiting = self._waiting.pop(number)
        self._waiting_bytes -= waiting.size
        for content in waiting.contents:
            del self._by_content[content][number]
            if not self._by_content[content]:
                del self._by_content[content]
        return waiting

    def _add_example(self, kind: str, text: str) -> None:
        if len(self.report.examples[kind]) < _EXAMPLES:
            self.report.examples[kind].append(printable(text))


def _size_of(record: LogRecord) -> int:
    return _RECORD_OVERHEAD + len(record.value or b"") + sum(map(len, record.headers.values()))
