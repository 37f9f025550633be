"""Read the events of many entities concurrently, with few requests and in bounded memory."""

from collections import deque
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import NamedTuple

from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import EventRange, EventsRead
from bridge.journals.aws.parallel_reads import read_in_groups
from bridge.journals.s3.append_parser import read_append
from bridge.journals.s3.session import S3Session
from bridge.writer.s3.keys import ListedAppend, append_key, entity_folder, entity_name

__all__ = ["S3EventReader"]


class _PendingRead(NamedTuple):
    """A read of one range that is in progress.

    Attributes:
        rows: of the append that starts where the range does, if there is one.
        coming: the rows of further appends, in ascending order.
        more: further appends follow these.
    """

    rows: list[JournalRow]
    coming: list[Future[list[JournalRow] | None]]
    more: bool

    def finish(self) -> tuple[list[JournalRow], bool]:
        """Wait for all rows; return them, and whether more can be read."""
        rows = list(self.rows)
        for further in [one.result() for one in self.coming]:
            if further is None:
                return rows, False
            rows += further
        return rows, self.more


class S3EventReader:
    """Reads appends by their keys; raises boto3's errors.

    An entity yields no events from an invalid object on, so only it waits.
    """

    def __init__(self, session: S3Session) -> None:
        self._objects = session.objects
        self._threads = session.threads

    def read(self, ranges: Sequence[EventRange], limits: PageLimits) -> list[EventsRead]:
        """Implement `UnorderedStore.read`."""
        return read_in_groups(ranges, limits, self._read_group)

    def _read_group(self, ranges: Sequence[EventRange], limits: PageLimits) -> Iterator[EventsRead]:
        all_begun = self._threads.map(partial(self._begin, limits), ranges)
        for wanted, begun in zip(ranges, all_begun, strict=True):
            rows, more = begun.finish()
            within = [row for row in rows if wanted.first <= row.sequence_nr <= wanted.last]
            page, left_over = cut_page(within, limits)
            yield EventsRead(page, more or left_over)

    def _begin(self, limits: PageLimits, wanted: EventRange) -> _PendingRead:
        """Try a GET first: usually one append with a known key is wanted, and a LIST costs 12 GETs.

        This runs in the thread pool, so it must not wait for the tasks that it submits.
        """
        name = entity_name(wanted.persistence_id)
        read = partial(read_append, self._objects, name)
        rows = read(wanted.first)
        if rows is None:
            return _PendingRead([], [], False)
        first, room = wanted.first + len(rows), limits.max_rows - len(rows)
        room_bytes = limits.max_bytes - sum(len(row.payload or b"") for row in rows)
        if first > wanted.last or room <= 0:
            return _PendingRead(rows, [], first <= wanted.last)
        coming: list[Future[list[JournalRow] | None]] = []
        for one in self._appends(name, first, wanted.last, room + 1):
            if room <= 0 or room_bytes < 0:
                return _PendingRead(rows, coming, True)
            coming.append(self._threads.submit(read, one.first))
            room -= one.last - max(one.first, first) + 1
            room_bytes -= one.size
        return _PendingRead(rows, coming, False)

    def _appends(self, name: str, first: int, last: int, count: int) -> Sequence[ListedAppend]:
        """List the appends from `first` to `last` in ascending order: all, or `count` events'
        worth.

        Keys sort from high sequence numbers to low ones. So the listing starts `count` numbers
        ahead, and at the range's end only if some of those are missing.
        """
        near = min(last, first + count - 1)
        found = self._lowest(name, first, near, count)
        if near == last or sum(one.last - max(one.first, first) + 1 for one in found) >= count:
            return found
        return self._lowest(name, first, last, count)

    def _lowest(self, name: str, first: int, last: int, count: int) -> Sequence[ListedAppend]:
        found: deque[ListedAppend] = deque(maxlen=count)
        folder, after = entity_folder(name), append_key(name, last + 1)
        for one in self._objects.listed(ListedAppend.of, folder, after, last - first + 1):
            if one.last >= first:
                found.appendleft(one)
            if one.first <= first:
                break
        return found
