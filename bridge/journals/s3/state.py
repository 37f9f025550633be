"""The witnesses of a journal in object storage: a `StateTable` in one JSON object."""

import json

from pydantic import TypeAdapter, ValidationError

from bridge.core.model.cursor import JournalIdentity
from bridge.errors import OperatorError, UnavailableError
from bridge.journals.ports.state import StateChange
from bridge.writer.s3_keys import STATE
from bridge.writer.s3_objects import JournalObjects

__all__ = ["S3State"]

_TRIES = 10
"""Attempts at an update; one fails only if another shard has just renewed its own witness."""

_WITNESSES = TypeAdapter(dict[str, str])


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
