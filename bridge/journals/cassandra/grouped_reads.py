"""Read the same sequence numbers of several entities with one query.

The driver spends as much time on a request as on dozens of rows. This is only a shortcut: it
returns ranges that have exactly one event for each sequence number, and omits all others.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby, islice
from operator import itemgetter

from cassandra import InvalidRequest, ReadFailure
from cassandra.cluster import ResponseFuture, Session

from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import EventRange
from bridge.journals.cassandra.table import CassandraTable
from bridge.logs import get_logger
from bridge.writer.cassandra.driver import bound

__all__ = ["GroupedReads"]

_log = get_logger("bridge.journals.cassandra")

_MAX_ENTITIES = 20
"""Partitions in one query; each is a read that its coordinator must wait for."""

_AT_ONCE = 8
"""Queries that run concurrently."""

_Group = Sequence[EventRange]
"""Ranges that differ only in their entity."""


class GroupedReads:
    """Reads at the session's consistency level; a serial read cannot span partitions."""

    def __init__(self, session: Session, table: CassandraTable) -> None:
        self._session = session
        self._table = table
        self._select = table.statement("events_of_entities")
        self._rejected = False

    def read(
        self, ranges: Iterable[EventRange], fetch_size: int, max_bytes: int
    ) -> dict[EventRange, list[JournalRow]]:
        """Return the events of the ranges that were found complete. Raises the driver's errors.

        Args:
            fetch_size: the most events that one query may ask for.
            max_bytes: no further query starts once the payloads have this size.
        """
        if not self._rejected:
            try:
                return self._read(_groups(ranges, fetch_size), max_bytes)
            except InvalidRequest as e:  # a guardrail may limit the partitions in a query
                _log.warning("entities_read_singly", error=str(e))
                self._rejected = True
        return {}

    def _read(self, groups: Iterator[_Group], max_bytes: int) -> dict[EventRange, list[JournalRow]]:
        complete: dict[EventRange, list[JournalRow]] = {}
        pending = deque((group, self._query(group)) for group in islice(groups, _AT_ONCE))
        size = 0
        while pending:
            for wanted, rows in self._complete(*pending.popleft()):
                complete[wanted] = rows
                size += sum([len(row.payload or b"") for row in rows])
            if size >= max_bytes:
                break
            if group := next(groups, None):
                pending.append((group, self._query(group)))
        return complete

    def _query(self, group: _Group) -> ResponseFuture:
        part = next(self._table.slices(group[0]))
        # One row more reveals a sequence number that was used twice.
        limit = len(group) * (part.last - part.first + 1) + 1
        values = {**part._asdict(), "entities": [pid for pid, _, _ in group], "most": limit}
        statement = bound(self._session, self._select, values)
        # The coordinator reads the partitions concurrently only if the limit fits into one page.
        statement.fetch_size = limit
        return self._session.execute_async(statement)

    def _complete(
        self, group: _Group, response: ResponseFuture
    ) -> Iterator[tuple[EventRange, list[JournalRow]]]:
        try:
            found = response.result().current_rows
        except ReadFailure:
            return  # the caller finds out which entity it is
        _, first, last = group[0]
        numbers = list(range(first, last + 1))
        by_entity = {pid: list(rows) for pid, rows in groupby(found, itemgetter(0))}
        for wanted in group:
            rows = by_entity.get(wanted.persistence_id, ())
            if [raw[1] for raw in rows] == numbers:
                yield wanted, list(map(self._table.row, rows))


def _groups(ranges: Iterable[EventRange], fetch_size: int) -> Iterator[_Group]:
    """Yield groups of two or more ranges that together have at most `fetch_size` events."""
    alike: dict[tuple[int, int], list[EventRange]] = defaultdict(list)
    for wanted in ranges:
        alike[wanted.first, wanted.last].append(wanted)
    for (first, last), same in alike.items():
        size = min(_MAX_ENTITIES, fetch_size // (last - first + 1))
        if size > 1:
            yield from (same[start : start + size] for start in range(0, len(same) - 1, size))
