"""Read the events of many entities concurrently, with few requests and in bounded memory."""

from base64 import b64decode
from collections import deque
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from functools import partial
from typing import Annotated, NamedTuple

from pydantic import BaseModel, Field, ValidationError

from bridge.core.model.paging import PageLimits, cut_page
from bridge.core.model.rows import JournalRow
from bridge.core.plurals import count_of
from bridge.core.watermark.requests import EventRange, EventsRead
from bridge.journals.aws.parallel_reads import read_in_groups
from bridge.journals.s3.session import S3Session
from bridge.logs import get_logger
from bridge.writer.events import BIGINT_MAX, BIGINT_MIN
from bridge.writer.s3.keys import (
    SIZE_UNIT,
    ListedAppend,
    append_key,
    entity_folder,
    entity_name,
    persistence_id_of,
)
from bridge.writer.s3.objects import JournalObjects

__all__ = ["S3EventReader", "read_append"]


_log = get_logger("bridge.s3")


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
        for further in [future.result() for future in self.coming]:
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
        for append in self._appends(name, first, wanted.last, room + 1):
            if room <= 0 or room_bytes < 0:
                return _PendingRead(rows, coming, True)
            coming.append(self._threads.submit(read, append.first))
            room -= append.last - max(append.first, first) + 1
            room_bytes -= append.size
        return _PendingRead(rows, coming, False)

    def _appends(self, name: str, first: int, last: int, count: int) -> Sequence[ListedAppend]:
        """List the appends from `first` to `last` in ascending order: all, or `count` events'
        worth.

        Keys sort from high sequence numbers to low ones. So the listing starts `count` numbers
        ahead, and at the range's end only if some of those are missing.
        """
        near = min(last, first + count - 1)
        found = self._lowest(name, first, near, count)
        if (
            near == last
            or sum(append.last - max(append.first, first) + 1 for append in found) >= count
        ):
            return found
        return self._lowest(name, first, last, count)

    def _lowest(self, name: str, first: int, last: int, count: int) -> Sequence[ListedAppend]:
        found: deque[ListedAppend] = deque(maxlen=count)
        folder, after = entity_folder(name), append_key(name, last + 1)
        for append in self._objects.listed(ListedAppend.of, folder, after, last - first + 1):
            if append.last >= first:
                found.appendleft(append)
            if append.first <= first:
                break
        return found


class _Event(BaseModel, strict=True):
    event_type: str
    content_type: str
    payload: str | None
    tags: tuple[str, ...]
    metadata: dict[str, str]
    timestamp_ms: Annotated[int, Field(ge=BIGINT_MIN, le=BIGINT_MAX)]


class _Append(BaseModel, strict=True):
    persistence_id: str
    events: Annotated[list[_Event], Field(min_length=1)]


def read_append(objects: JournalObjects, name: str, first: int) -> list[JournalRow] | None:
    """Return the events of an entity's append that starts at `first`; none if it does not exist.

    Returns None, and logs why, if the object is not a valid append.
    """
    key = append_key(name, first)
    found = objects.get(key)
    try:
        return [] if found is None else _rows(found.body, name, first)
    except ValidationError as e:
        fault = e.errors()[0]  # the error's own text quotes the object
        why = f"{'.'.join(map(str, fault['loc'])) or 'content'}: {fault['msg']}"
    except ValueError as e:
        why = str(e)
    entity = persistence_id_of(name) or name
    _log.error("entity_cannot_be_read", entity=entity, object=objects.url(key), error=why)
    return None


def _rows(body: bytes, name: str, first: int) -> list[JournalRow]:
    append = _Append.model_validate_json(body)
    if entity_name(append.persistence_id) != name:
        raise ValueError(f"it has events of another entity, {append.persistence_id!r}")
    if len(append.events) != len(body) % SIZE_UNIT:
        events = count_of(len(append.events), "event")
        raise ValueError(f"its size, {len(body)}, does not encode {events}")
    return [
        JournalRow(
            append.persistence_id,
            number,
            None if event.payload is None else b64decode(event.payload, validate=True),
            tuple(dict.fromkeys(event.tags)),
            event.timestamp_ms,
            event.event_type,
            event.content_type,
            tuple(sorted(event.metadata.items())),
            (),
        )
        for number, event in enumerate(append.events, first)
    ]
