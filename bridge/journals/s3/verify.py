"""The verify source for object storage: it reads every object, and trusts no index or size."""

import json
from base64 import b64decode
from collections.abc import Iterator
from functools import partial
from itertools import chain, groupby
from typing import Any

from bridge.core.model.limits import EventLimits
from bridge.core.model.rows import JournalRow
from bridge.errors import OperatorError
from bridge.journals.ports.heads import HeadsView
from bridge.journals.s3.session import S3Session
from bridge.journals.watermark.events import converted
from bridge.journals.watermark.verify import StoredEvent, UnorderedSource
from bridge.writer.aws_errors import s3_errors
from bridge.writer.s3.keys import (
    EVENTS,
    ListedAppend,
    append_key,
    entity_folder,
    entity_name,
    persistence_id_of,
)
from bridge.writer.s3.objects import LISTED_MAX

__all__ = ["S3Source"]

_BLOCK = 100
"""Appends that are read concurrently."""

_BLOCK_BYTES = EventLimits().payload_bytes
"""Their size together, unless there is only one."""


class S3Source(UnorderedSource):
    def __init__(
        self, url: str, heads: HeadsView | None, max_payload_bytes: int | None = None
    ) -> None:
        self._session = S3Session(url)
        self._objects = self._session.objects
        self._doing = f"verifying {self._objects.url()}"
        with s3_errors(self._doing):
            self._objects.journal_id()  # a mistyped prefix must not look like an empty journal
        super().__init__(self._objects.url(), heads, max_payload_bytes)

    def all_events(self) -> Iterator[StoredEvent]:
        return self._events(EVENTS)

    def events_of(self, persistence_id: str) -> Iterator[StoredEvent]:
        return self._events(entity_folder(entity_name(persistence_id)))

    def entities(self) -> Iterator[bytes]:
        with s3_errors(self._doing):
            for name, appends in groupby(self._appends(EVENTS), lambda entry: entry.name):
                if (persistence_id := persistence_id_of(name)) is not None:
                    yield persistence_id.encode()
                else:
                    yield from (pid.encode() for pid, *_ in self._read(next(appends))[:1])

    def deleted_to(self, persistence_id: str, *, has_events: bool) -> int:  # noqa: ARG002
        """Return 0: the layout does not record deletions."""
        return 0

    def close(self) -> None:
        super().close()
        self._session.close()

    def _appends(self, folder: str) -> Iterator[ListedAppend]:
        return self._objects.listed(ListedAppend.of, folder, "", LISTED_MAX)

    def _events(self, folder: str) -> Iterator[StoredEvent]:
        with s3_errors(self._doing):
            for block in _blocks(self._appends(folder)):
                yield from chain.from_iterable(self._session.threads.map(self._read, block))

    def _read(self, append: ListedAppend) -> list[StoredEvent]:
        key, pid = append_key(append.name, append.first), persistence_id_of(append.name)
        numbers, limit = range(append.first, append.last + 1), self._max_payload_bytes
        # Base64 adds a third: at twice the limit for each event, one of them must exceed a limit.
        if pid and limit and append.size > len(numbers) * max(2 * limit, _BLOCK_BYTES):
            return [(pid, number, None, None) for number in numbers]
        found = self._objects.get(key)
        if found is None:
            return []  # deleted since it was listed
        try:
            document = json.loads(found.body)
            numbered = enumerate(document["events"], append.first)
            pid = str(document["persistence_id"])
            rows = (converted(pid, nr, partial(_row, pid, nr), append) for nr, append in numbered)
            return [self.stored(row) for row in rows]
        except (KeyError, RecursionError, TypeError, ValueError) as e:
            raise OperatorError(
                f"{self._objects.url(key)} is not an append of layout bridge: "
                f"{type(e).__name__}: {e}",
                "restore the object, or delete it if no writer of the journal created it",
                code="event-unreadable",
            ) from None


def _row(persistence_id: str, number: int, event: Any) -> JournalRow:
    payload = None if event["payload"] is None else b64decode(event["payload"], validate=True)
    tags, time_ms, event_type = tuple(event["tags"]), event["timestamp_ms"], event["event_type"]
    return JournalRow(persistence_id, number, payload, tags, time_ms, event_type, None, (), ())


def _blocks(appends: Iterator[ListedAppend]) -> Iterator[list[ListedAppend]]:
    block: list[ListedAppend] = []
    for append in appends:
        if (
            len(block) == _BLOCK
            or sum(append.size for append in block) + append.size > _BLOCK_BYTES
        ):
            yield block
            block = []
        block.append(append)
    yield block
