"""Which entities may have new events: by the index, and by a listing of all of them."""

from collections.abc import Iterable, Mapping
from itertools import islice, takewhile

from bridge.core.watermark.requests import EntitiesListed, IndexKey, IndexRead
from bridge.journals.s3.appends import read_append
from bridge.journals.s3.session import S3Session
from bridge.writer.s3_keys import (
    EVENTS,
    INDEX,
    IndexEntry,
    ListedAppend,
    append_key,
    persistence_id_of,
)
from bridge.writer.s3_objects import LISTED_MAX

__all__ = ["S3Discovery"]

_LONG_IDS_KEPT = 20_000
"""Ids that keys have only the hash of: each takes two requests to learn, and 1 KB at most."""


class S3Discovery:
    """Lists keys. Its places name entities as keys do. Errors are boto3's."""

    def __init__(self, session: S3Session) -> None:
        self._objects = session.objects
        self._threads = session.threads
        self._long_ids: dict[str, str] = {}

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        """See :class:`ReadIndex`; an append has one key, its last."""
        limit = min(limit, LISTED_MAX)
        behind = "" if after is None else IndexEntry(*after).key
        listed = self._objects.listed(IndexEntry.of, INDEX, behind, limit)
        entries = list(takewhile(lambda one: one.time_ms <= until_ms, islice(listed, limit)))
        ids = self._ids(one.name for one in entries)
        keys = sorted((time_ms, ids[name], last) for time_ms, name, last in entries if name in ids)
        return IndexRead(keys, entries[-1][:] if len(entries) == limit else None)

    def entities(self, after: str) -> EntitiesListed:
        """See :class:`bridge.core.watermark.requests.ListEntities`.

        An entity's first key tells its last number, so the next request leaps over its other ones.
        """
        behind = append_key(after, 0) if after else ""
        listed = self._objects.listed(ListedAppend.of, EVENTS, behind, LISTED_MAX)
        appends = list(islice(listed, LISTED_MAX))
        last: dict[str, int] = {}
        for one in appends:
            last.setdefault(one.name, one.last)
        entities = [(pid, last[name]) for name, pid in self._ids(last).items()]
        return EntitiesListed(entities, appends[-1].name if len(appends) == LISTED_MAX else "")

    def _ids(self, names: Iterable[str]) -> Mapping[str, str]:
        """Name → persistence id, without hashed names that no object explains."""
        ids = {name: persistence_id_of(name) or self._long_ids.get(name) for name in names}
        unknown = [name for name, pid in ids.items() if pid is None]
        if len(self._long_ids) + len(unknown) > _LONG_IDS_KEPT:
            self._long_ids.clear()
        for name, pid in zip(unknown, self._threads.map(self._stored_id, unknown), strict=True):
            if pid is not None:
                ids[name] = self._long_ids[name] = pid
        return {name: pid for name, pid in ids.items() if pid is not None}

    def _stored_id(self, name: str) -> str | None:
        newest = self._objects.newest(name)
        rows = [] if newest is None else read_append(self._objects, name, newest.first)
        return rows[0].persistence_id if rows else None
