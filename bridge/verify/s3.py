"""A journal in object storage, read object by object: neither index nor sizes are believed."""

import json
from collections.abc import Iterator
from itertools import chain, groupby, islice

from bridge.config import Journal
from bridge.errors import OperatorError
from bridge.journals.s3.session import S3Session
from bridge.journals.watermark.store import HeadsView
from bridge.verify.unordered import StoredEvent, UnorderedSource
from bridge.writer.aws_errors import s3_errors
from bridge.writer.s3_keys import (
    EVENTS,
    ListedAppend,
    append_key,
    entity_folder,
    entity_name,
    persistence_id_of,
)
from bridge.writer.s3_objects import LISTED_MAX

__all__ = ["S3Source", "open_source"]

_BLOCK = 100
"""Appends whose numbers and tags are in memory together."""


def open_source(journal: Journal, heads: HeadsView | None) -> UnorderedSource:
    """A configured journal's side of the comparison."""
    return S3Source(journal.read_url(), heads)


class S3Source(UnorderedSource):
    """See the base.

    Args:
        url: see :class:`bridge.journals.s3.session.S3Session`.
    """

    def __init__(self, url: str, heads: HeadsView | None) -> None:
        self._session = S3Session(url)
        self._objects = self._session.objects
        self._doing = f"verifying {self._objects.url()}"
        with s3_errors(self._doing):
            self._objects.journal_id()  # a mistyped prefix is no empty journal
        super().__init__(self._objects.url(), heads)

    def all_events(self) -> Iterator[StoredEvent]:
        """See the base."""
        return self._events(EVENTS)

    def events_of(self, persistence_id: str) -> Iterator[StoredEvent]:
        """See the base."""
        return self._events(entity_folder(entity_name(persistence_id)))

    def entities(self) -> Iterator[bytes]:
        """See the port."""
        with s3_errors(self._doing):
            for name, appends in groupby(self._appends(EVENTS), lambda one: one.name):
                if (persistence_id := persistence_id_of(name)) is not None:
                    yield persistence_id.encode()
                else:
                    yield from (pid.encode() for pid, *_ in self._read(next(appends))[:1])

    def close(self) -> None:
        """See the port."""
        super().close()
        self._session.close()

    def _appends(self, folder: str) -> Iterator[ListedAppend]:
        return self._objects.listed(ListedAppend.of, folder, "", LISTED_MAX)

    def _events(self, folder: str) -> Iterator[StoredEvent]:
        appends = self._appends(folder)
        with s3_errors(self._doing):
            while block := list(islice(appends, _BLOCK)):
                yield from chain.from_iterable(self._session.threads.map(self._read, block))

    def _read(self, append: ListedAppend) -> list[StoredEvent]:
        key = append_key(append.name, append.first)
        found = self._objects.get(key)
        if found is None:
            return []  # deleted since it was listed
        try:
            document = json.loads(found.body)
            numbered = enumerate(document["events"], append.first)
            return [(document["persistence_id"], nr, tuple(one["tags"])) for nr, one in numbered]
        except (KeyError, TypeError, ValueError) as e:
            raise OperatorError(
                f"{self._objects.url(key)} is no append of layout bridge: {type(e).__name__}: {e}",
                "restore the object, or delete it if no writer of the journal made it",
                code="event-unreadable",
            ) from None
