"""The `UnorderedStore` for object storage, with its witnesses in one JSON object."""

import json
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from pydantic import TypeAdapter, ValidationError

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.paging import PageLimits
from bridge.core.watermark.requests import (
    EntitiesListed,
    EventRange,
    EventsRead,
    IndexKey,
    IndexRead,
)
from bridge.drivers.failures import not_connected
from bridge.errors import OperatorError, UnavailableError
from bridge.journals.ports.state import StateChange
from bridge.journals.s3.discovery import S3Discovery
from bridge.journals.s3.event_reader import S3EventReader
from bridge.journals.s3.session import S3Session
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.watermark.store import DeletionReader
from bridge.writer.aws_errors import s3_errors
from bridge.writer.s3.keys import STATE
from bridge.writer.s3.objects import LISTED_MAX, JournalObjects

__all__ = ["S3Store"]

_SAMPLE_BYTES = 8_388_608

_TRIES = 10
"""Attempts at an update; one fails only if another shard has just renewed its own witness."""

_WITNESSES = TypeAdapter(dict[str, str])


class S3Store:
    """Reads one shard of the journal of `relay`, (app, journal)."""

    indexed = True
    deletions: DeletionReader | None = None

    def __init__(self, relay: tuple[str, str], url: str, shard: int = 0) -> None:
        self.display_name = relay[1]
        self._url = url
        self._witness = Witness(S3State(relay), shard=shard)
        self._session: S3Session | None = None

    def connect(self) -> None:
        self.close()
        self._session = S3Session(self._url)
        self._discovery = S3Discovery(self._session)
        with self._request("connecting") as session:
            session.objects.journal_id()

    def establish(self, named: JournalIdentity | None) -> JournalIdentity:
        with self._request("reading the witness") as session:
            return self._witness.establish(session.objects, named)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        with self._request("writing a witness") as session:
            return self._witness.renew(session.objects, committed)

    def now_ms(self) -> int:
        with self._request("reading the clock") as session:
            return session.clock.now_ms()

    def index(self, after: IndexKey | None, until_ms: int, limit: int) -> IndexRead:
        with self._request("reading the index by time"):
            return self._discovery.index(after, until_ms, limit)

    def entities(self, after: str) -> EntitiesListed:
        with self._request("listing entities"):
            return self._discovery.entities(after)

    def read(
        self,
        ranges: Sequence[EventRange],
        limits: PageLimits,
        *,
        thorough: bool,  # noqa: ARG002 - every read is consistent
    ) -> Sequence[EventsRead]:
        with self._request("reading events") as session:
            return S3EventReader(session).read(ranges, limits)

    def sample_tags(self, row_limit: int) -> Iterator[Sequence[str]]:
        """Sample the entities of one listing."""
        ranges = [EventRange(pid, 1, last) for pid, last in self.entities("").entities]
        limits = PageLimits(min(row_limit, LISTED_MAX), _SAMPLE_BYTES)
        return (
            row.tags
            for response in self.read(ranges, limits, thorough=False)
            for row in response.rows
        )

    def interrupt(self) -> None:
        """Do nothing: every request has a short time-out."""

    def close(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            session.close()

    @contextmanager
    def _request(self, doing: str) -> Iterator[S3Session]:
        if self._session is None:
            raise not_connected(self.display_name)
        with s3_errors(f"journal {self.display_name}: {doing}"):
            yield self._session


class S3State:
    """The object that all shards of one relay, (app, journal), share."""

    def __init__(self, relay: tuple[str, str]) -> None:
        self.relay = relay
        self._key = f"{STATE}{'--'.join(relay)}.json"

    def identity(self, objects: JournalObjects, _: JournalIdentity | None) -> JournalIdentity:
        return JournalIdentity(objects.journal_id(), 0, None)

    def read(self, objects: JournalObjects) -> dict[str, str]:
        return self._get(objects)[0]

    def update(self, objects: JournalObjects, change: StateChange) -> None:
        """Put with If-Match, so that a relay that was paused cannot undo another's update."""
        for _ in range(_TRIES):
            stored, etag = self._get(objects)
            values = change(stored)
            body = json.dumps({**stored, **values}).encode()
            if not values or objects.put(self._key, body, replaces=etag):
                return
        raise UnavailableError(
            f"{objects.url(self._key)} was changed by others {_TRIES} times in a row",
            "check whether another process keeps writing that object",
            code="database-unavailable",
        )

    def _get(self, objects: JournalObjects) -> tuple[dict[str, str], str | None]:
        found = objects.get(self._key)
        try:
            return (_WITNESSES.validate_json(found.body), found.etag) if found else ({}, None)
        except ValidationError:
            raise OperatorError(
                f"{objects.url(self._key)} was not written by a relay",
                "restore the object",
                code="state-unreadable",
            ) from None
