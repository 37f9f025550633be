"""Reading events of many entities at once, with few requests and in bounded memory."""

from collections import deque
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import NamedTuple

from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.rows import JournalRow
from bridge.core.watermark.requests import EventRange, EventsRead
from bridge.journals.aws.parallel_reads import read_in_groups
from bridge.journals.s3.appends import read_append
from bridge.journals.s3.session import S3Session
from bridge.writer.s3_keys import ListedAppend, append_key, entity_folder, entity_name

__all__ = ["S3EventReader"]


class _Begun(NamedTuple):
    """The reading of one range.

    Attributes:
        rows: of the append that begins where the range does, if there is one.
        coming: those of further appends, by rising numbers.
        more: there are appends behind these.
    """

    rows: list[JournalRow]
    coming: list[Future[list[JournalRow] | None]]
    more: bool

    def finish(self) -> tuple[list[JournalRow], bool]:
        """Wait for all rows; and whether more can be read."""
        rows = list(self.rows)
        for further in [one.result() for one in self.coming]:
            if further is None:
                return rows, False
            rows += further
        return rows, self.more


class S3EventReader:
    """Reads appends by their keys. Errors are boto3's.

    An entity with an object that is no append has no events from there on: it waits, and nobody
    else does.
    """

    def __init__(self, session: S3Session) -> None:
        self._objects = session.objects
        self._threads = session.threads

    def read(self, ranges: Sequence[EventRange], limits: PageLimits) -> list[EventsRead]:
        """See :class:`bridge.journals.watermark.store.UnorderedStore`."""
        return read_in_groups(ranges, limits, self._read_group)

    def _read_group(self, ranges: Sequence[EventRange], limits: PageLimits) -> Iterator[EventsRead]:
        all_begun = self._threads.map(partial(self._begin, limits), ranges)
        for wanted, begun in zip(ranges, all_begun, strict=True):
            rows, more = begun.finish()
            within = [row for row in rows if wanted.first <= row.sequence_nr <= wanted.last]
            page, left_over = cut_page(within, limits)
            yield EventsRead(page, more or left_over)

    def _begin(self, limits: PageLimits, wanted: EventRange) -> _Begun:
        """Mostly one append is wanted, and its key is known: a listing costs twelve times as much.

        This runs in one of the threads, so it must not wait for what it gives them to do.
        """
        name = entity_name(wanted.persistence_id)
        read = partial(read_append, self._objects, name)
        rows = read(wanted.first)
        if rows is None:
            return _Begun([], [], False)
        first, room = wanted.first + len(rows), limits.max_rows - len(rows)
        room_bytes = limits.max_bytes - sum(len(row.payload or b"") for row in rows)
        if first > wanted.last or room <= 0:
            return _Begun(rows, [], first <= wanted.last)
        coming: list[Future[list[JournalRow] | None]] = []
        for one in self._appends(name, first, wanted.last, room + 1):
            if room <= 0 or room_bytes < 0:
                return _Begun(rows, coming, True)
            coming.append(self._threads.submit(read, one.first))
            room -= one.last - max(one.first, first) + 1
            room_bytes -= one.size
        return _Begun(rows, coming, False)

    def _appends(self, name: str, first: int, last: int, count: int) -> Sequence[ListedAppend]:
        """Rising appends with numbers from `first` to `last`: all, or enough for `count` events.

        Listings run from high numbers to low ones. So this one begins `count` numbers further on,
        and at the range's end only where some of those are missing.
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
