"""Find the entities that may have new events, by the index and by a full listing."""

from collections.abc import Iterable, Mapping
from itertools import islice, takewhile

from cachetools import LRUCache

from bridge.core.watermark.requests import EntitiesListed, IndexKey, IndexRead
from bridge.journals.s3.event_reader import read_append
from bridge.journals.s3.session import S3Session
from bridge.writer.s3.keys import (
    EVENTS,
    INDEX,
    IndexEntry,
    ListedAppend,
    append_key,
    persistence_id_of,
)
from bridge.writer.s3.objects import LISTED_MAX

__all__ = ["S3Discovery"]

_LONG_IDS_KEPT = 20_000
"""Cached ids whose keys hold only a hash; each costs two requests to resolve, and up to 1 KB."""


class S3Discovery:
    """Lists keys; its positions name entities as the keys do. Raises boto3's errors."""

    def __init__(self, session: S3Session) -> None:
        self._objects = session.objects
        self._threads = session.threads
        self._long_ids: LRUCache[str, str] = LRUCache(_LONG_IDS_KEPT)

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        """Return index keys after `after`. An append has one key, that of its last event."""
        limit = min(limit, LISTED_MAX)
        start_after = "" if after is None else IndexEntry(*after).key
        listed = self._objects.listed(IndexEntry.of, INDEX, start_after, limit)
        entries = list(takewhile(lambda entry: entry.time_ms <= until_ms, islice(listed, limit)))
        ids = self._ids(entry.name for entry in entries)
        keys = sorted((time_ms, ids[name], last) for time_ms, name, last in entries if name in ids)
        return IndexRead(keys, entries[-1][:] if len(entries) == limit else None)

    def entities(self, after: str) -> EntitiesListed:
        """Return the entities after a paging token.

        An entity's first key shows its last sequence number, so the next request skips its others.
        """
        start_after = append_key(after, 0) if after else ""
        listed = self._objects.listed(ListedAppend.of, EVENTS, start_after, LISTED_MAX)
        appends = list(islice(listed, LISTED_MAX))
        last: dict[str, int] = {}
        for append in appends:
            last.setdefault(append.name, append.last)
        entities = [(pid, last[name]) for name, pid in self._ids(last).items()]
        return EntitiesListed(entities, appends[-1].name if len(appends) == LISTED_MAX else "")

    def _ids(self, names: Iterable[str]) -> Mapping[str, str]:
        """Map names in keys to persistence ids, leaving out hashes that no object resolves."""
        ids = {name: persistence_id_of(name) or self._long_ids.get(name) for name in names}
        unknown = [name for name, pid in ids.items() if pid is None]
        for name, pid in zip(unknown, self._threads.map(self._stored_id, unknown), strict=True):
            if pid is not None:
                ids[name] = self._long_ids[name] = pid
        return {name: pid for name, pid in ids.items() if pid is not None}

    def _stored_id(self, name: str) -> str | None:
        newest = self._objects.newest(name)
        rows = [] if newest is None else read_append(self._objects, name, newest.first)
        return rows[0].persistence_id if rows else None
