"""Search the brokers for the topics of a table's poller, and collect pairs of rows and records."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from bridge.admin.text import listed
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.discover.tables import SampledRow, TableFacts, text_at
from bridge.adopt.learning.pairing import Pair, RowIndex
from bridge.adopt.learning.topic_survey import TopicSurvey
from bridge.core.plurals import count_of
from bridge.errors import BridgeError
from bridge.kafka.client.deadline import Deadline
from bridge.kafka.consume.ranges import LogRecord
from bridge.layouts import Layout
from bridge.records.topic_names import MAX_NAME_LENGTH

__all__ = ["MIN_WHOLE_PAIRS", "Evidence", "SeenRows", "TopicSearch"]

_READ_LIMIT_S: Final = 10.0
_RARE_LIMIT_S: Final = 5.0
_MAX_ROWS: Final = 10_000
_MAX_ROW_BYTES: Final = 3 * 2**20
_BATCH_PARTITIONS: Final = 1_000
"""The partitions that one step of the search reads."""

MIN_WHOLE_PAIRS: Final = 5
"""An unnamed topic needs a distinctive pair or so many whole ones, as short payloads recur."""

_MAX_NAMES: Final = 200
"""A column with more distinct values is no name of a topic, nor part of one."""

_MIN_NAME_LENGTH: Final = 3


@dataclass(frozen=True)
class Evidence:
    """What a table and the brokers show of a poller.

    Attributes:
        table: with all rows that were seen, each in its last state.
        deleted: the numbers of the rows that have left the table meanwhile.
        partitions: the partition count of each topic.
        record_counts: the records that were read from each topic that has pairs.
        copies: further topics with records of the same rows.
        account: sentences that say which topics were read, and which were not.
        unexplained: the topics that the rows or the user name, and whose records have no row.
        with_tombstones: the topics in which keys are deleted.
        is_emptied: the table has fewer rows than have left it, so it keeps no history.
    """

    table: TableFacts
    pairs: Sequence[Pair]
    deleted: Collection[int]
    partitions: Mapping[str, int]
    record_counts: Mapping[str, int]
    copies: Sequence[str] = ()
    account: Sequence[str] = ()
    unexplained: Sequence[str] = ()
    with_tombstones: Collection[str] = ()
    is_emptied: bool = False

    def unseen_values(self, source: str | None) -> list[str]:
        """Return the values of a column or path that only rows without a record have, sorted."""
        seen = {text_at(pair.row, source) for pair in self.pairs}
        return sorted(filter(None, {text_at(row, source) for row in self.table.rows} - seen))


class SeenRows:
    """Collects a table's newest rows over several reads, as a poller may change or delete them."""

    def __init__(self, database: DatabaseSurvey, table: TableFacts, layout: Layout) -> None:
        self._table = table
        self._database = database
        self._read = partial(database.newest_rows, table, layout)
        self._read_others = partial(database.rows_of_other_kinds, table, layout)
        kinds = (layout.tag_column, layout.event_type)
        self._kind_columns = [name for name in table.columns if name in kinds]
        self._older: set[tuple[object, ...]] = set()
        self._rows: dict[tuple[object, ...], SampledRow] = {}
        self._present: set[tuple[object, ...]] = set()
        self._bytes = 0

    @property
    def table(self) -> TableFacts:
        """The table with all rows that were seen."""
        return replace(self._table, rows=tuple(self._rows.values()))

    @property
    def deleted(self) -> set[int]:
        """The numbers of the rows that the last read no longer returned."""
        present = self._present | self._older
        return {number for number, key in enumerate(self._rows) if key not in present}

    def is_emptied(self) -> bool:
        """Count the table: a row is also among `deleted` if newer ones have displaced it."""
        gone = len(self.deleted)
        return gone > 0 and self._database.has_fewer_rows(self._table, gone)

    def refresh(self) -> bool:
        """Read the newest rows again; return whether that has changed what is known."""
        rows = self._read()
        self._present = set(self._by_key(rows))
        return self.add(rows)

    def add(self, rows: Sequence[SampledRow]) -> bool:
        """Keep rows, or their newer states; return whether that has changed what is known."""
        by_key = self._by_key(rows)
        changed = {key: row for key, row in by_key.items() if self._rows.get(key) != row}
        for key, row in changed.items():
            if key in self._rows or not self._is_full:
                self._bytes += 0 if key in self._rows else _size_of(row)
                self._rows[key] = row
        return bool(changed)

    def add_rare_kinds(self) -> bool:
        """Add older rows of the types that the newest lack; return False if some may be missing.

        A rare event may have a topic or a shape of its own.
        """
        deadline = Deadline(_RARE_LIMIT_S)
        while not deadline.expired:
            known = {name: set(map(str, self.table.values(name))) for name in self._kind_columns}
            known = {name: values for name, values in known.items() if len(values) <= _MAX_NAMES}
            rows = self._read_others(known) if known else ()
            if rows is None:
                return False
            added = {key: row for key, row in self._by_key(rows).items() if key not in self._rows}
            if not added:
                return True
            self._rows |= added
            self._older |= added.keys()
        return False

    def _by_key(self, rows: Sequence[SampledRow]) -> dict[tuple[object, ...], SampledRow]:
        return {self._table.key_of(row): row for row in rows}

    @property
    def _is_full(self) -> bool:
        return len(self._rows) >= _MAX_ROWS or self._bytes >= _MAX_ROW_BYTES


class TopicSearch:
    """Finds the topics that hold records of the rows.

    Args:
        payload: see `RowIndex`.
        limit_s: no read starts after this time.
    """

    def __init__(
        self, topics: TopicSurvey, rows: SeenRows, payload: str | None, limit_s: float
    ) -> None:
        self._topics = topics
        self._rows = rows
        self._payload = payload
        self._deadline = Deadline(limit_s)
        self._index = RowIndex(rows.table, payload)
        self._records: dict[str, list[LogRecord]] = {}
        self._read_topics: list[str] = []
        self._searched: list[str] = []
        self._denied: list[str] = []
        self._gaps: list[str] = []

    def run(self, wanted: Collection[str], *, searches_others: bool) -> Evidence:
        """Read the wanted topics and those that the rows name. Raises `BridgeError`.

        Args:
            searches_others: also search all other topics, unless the rows name the right ones.
        """
        existing, names = self._topics.partitions, _names_by_column(self._rows.table)
        in_rows = {name for values in names.values() for name in values}
        named = sorted((in_rows | set(wanted)) & existing.keys())
        self._read(self._allowed(named))
        if searches_others and not self._rows_name_all_topics(names):
            others = [name for name in existing if name not in named]
            self._search(_likeliest_first(others, in_rows))
        by_topic = {topic: self._index.pairs(found) for topic, found in self._records.items()}
        by_topic = {
            topic: pairs
            for topic, pairs in by_topic.items()
            if pairs and (topic in named or _is_beyond_chance(pairs))
        }
        originals = _original_topics(by_topic, named)
        return Evidence(
            table=self._rows.table,
            pairs=[pair for topic in originals for pair in by_topic[topic]],
            deleted=self._rows.deleted,
            partitions=existing,
            record_counts={topic: len(self._records[topic]) for topic in originals},
            copies=sorted(by_topic.keys() - set(originals)),
            account=list(self._account()),
            is_emptied=self._rows.is_emptied(),
            with_tombstones=self._topics.with_tombstones,
            unexplained=[
                name for name in named if self._records.get(name) and name not in by_topic
            ],
        )

    def _allowed(self, names: Sequence[str]) -> list[str]:
        readable = self._topics.readable(names)
        self._denied += sorted(set(names) - set(readable))
        return readable

    def _read(self, names: Sequence[str]) -> None:
        if names:
            # Its own time limit: a search that has used up its time must still read its finds.
            self._records |= self._topics.last_records(names, Deadline(_READ_LIMIT_S))
            self._read_topics += names
            self._refresh()

    def _refresh(self) -> None:
        """On a busy topic, the last records are those of rows that are newer than the last read."""
        if self._rows.refresh():
            self._index = RowIndex(self._rows.table, self._payload)

    def _rows_name_all_topics(self, names: Mapping[str, set[str]]) -> bool:
        pairs = [pair for found in self._records.values() for pair in self._index.pairs(found)]
        return bool(pairs) and any(
            values <= self._topics.partitions.keys()
            and all(pair.row[column] == pair.record.topic for pair in pairs)
            for column, values in names.items()
        )

    def _search(self, names: Sequence[str]) -> None:
        found: list[str] = []
        for batch in _batches(names, self._topics.partitions):
            if self._deadline.expired:
                break
            try:
                readable = self._allowed(batch)
                records = self._topics.last_records(readable, self._deadline, few=True)
            except BridgeError as error:  # a later batch may be on other brokers
                self._gaps.append(f"The search skipped some topics: {error.what}")
                continue
            self._refresh()
            found += [topic for topic in records if self._index.pairs(records[topic])]
            searched = records if self._deadline.expired else readable
            self._searched += [topic for topic in searched if topic not in self._topics.unreadable]
        if self._topics.unreadable:
            self._gaps.append(
                f"The search could not read {listed(sorted(self._topics.unreadable))}."
            )
        if left := len(set(names) - {*self._searched, *self._denied, *self._topics.unreadable}):
            self._gaps.append(f"{count_of(left, 'topic was', 'topics were')} not searched.")
        self._read(found)

    def _account(self) -> Iterator[str]:
        if self._read_topics:
            yield f"Read the last records of {listed(self._read_topics)}."
        if others := sorted(set(self._searched) - set(self._read_topics)):
            yield f"Searched the end of {listed(others)}, without a match."
        if self._denied:
            yield f"The ACLs do not allow reading {listed(self._denied)}."
        yield from dict.fromkeys(self._gaps)


def _size_of(row: SampledRow) -> int:
    return sum(len(value or "") for value in row.values())


def _names_by_column(table: TableFacts) -> dict[str, set[str]]:
    """Return the values of the columns that may name a topic."""
    columns = (name for name, facts in table.columns.items() if facts.kind in ("text", "enum"))
    values = {name: set(map(str, table.values(name))) for name in columns}
    return {name: found for name, found in values.items() if len(found) <= _MAX_NAMES}


def _likeliest_first(topics: Sequence[str], values: Collection[str]) -> list[str]:
    """Start with the topics whose names contain a value of a row, such as its aggregate's type."""
    words = {value.lower() for value in values if _MIN_NAME_LENGTH <= len(value) <= MAX_NAME_LENGTH}
    return sorted(topics, key=lambda topic: not any(word in topic.lower() for word in words))


def _batches(names: Sequence[str], partitions: Mapping[str, int]) -> Iterator[list[str]]:
    batch: list[str] = []
    count = 0
    for name in names:
        batch.append(name)
        count += partitions[name]
        if count >= _BATCH_PARTITIONS:
            yield batch
            batch, count = [], 0
    if batch:
        yield batch


def _is_beyond_chance(pairs: Sequence[Pair]) -> bool:
    rows = {pair.row_number for pair in pairs if pair.is_whole}
    return len(rows) >= MIN_WHOLE_PAIRS or any(pair.is_distinctive for pair in pairs)


def _original_topics(by_topic: Mapping[str, Sequence[Pair]], named: Collection[str]) -> list[str]:
    """Leave out the topics that mostly got their rows later than another topic did.

    Consumers copy records to dead-letter topics and to their own output. A stream processor keeps
    the timestamp, so at equal times the named topic counts, and then the shorter name.
    """

    def earliness(pair: Pair) -> tuple[int, bool, int]:
        topic = pair.record.topic
        return pair.record.timestamp_ms or 0, topic not in named, len(topic)

    first_topic: dict[int, str] = {}
    for pair in sorted((pair for pairs in by_topic.values() for pair in pairs), key=earliness):
        first_topic.setdefault(pair.row_number, pair.record.topic)
    firsts = Counter(first_topic.values())
    row_counts = {topic: len({pair.row_number for pair in by_topic[topic]}) for topic in by_topic}
    return sorted(topic for topic in by_topic if 2 * firsts[topic] >= row_counts[topic])
