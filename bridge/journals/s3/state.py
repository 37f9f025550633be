"""Identity of a journal in object storage, and the witness that a restored copy of it lacks."""

import json

from pydantic import TypeAdapter, ValidationError

from bridge.core.model.cursor import JournalIdentity
from bridge.errors import OperatorError, UnavailableError
from bridge.journals.shared.witness import new_token, renewed, require_same
from bridge.writer.s3_keys import STATE
from bridge.writer.s3_objects import JournalObjects

__all__ = ["StateKeeper"]

_TRIES = 10
"""Of a renewal. One fails only when another shard has just renewed its own witness."""

_WITNESSES = TypeAdapter(dict[str, str])


class StateKeeper:
    """Keeps one shard's witnesses, in the object that all shards of a relay share.

    Args:
        relay: (app, journal).
    """

    def __init__(self, relay: tuple[str, str], shard: int) -> None:
        self._relay = relay
        self._shard = shard
        self._key = f"{STATE}{'--'.join(relay)}.json"

    def establish(self, objects: JournalObjects, named: JournalIdentity | None) -> JournalIdentity:
        """See :meth:`bridge.journals.watermark.store.UnorderedStore.establish`."""
        found = JournalIdentity(objects.journal_id(), 0, None)
        if named is None:
            return self.renew(objects, found)
        present, _ = self._witnesses(objects)
        require_same(self._relay, named, found, set(present.values()))
        return named

    def renew(self, objects: JournalObjects, committed: JournalIdentity) -> JournalIdentity:
        """See :meth:`bridge.journals.ports.journal.JournalReader.renew_witness`.

        Only what was read is replaced: a relay that slept in between undoes nobody's renewal.
        """
        for _ in range(_TRIES):
            present, etag = self._witnesses(objects)
            identity, values = renewed(committed, present, self._shard, new_token())
            body = json.dumps({**present, **values}).encode()
            if not values or objects.put(self._key, body, replaces=etag):
                return identity
        raise UnavailableError(
            f"{objects.url(self._key)} was changed by others {_TRIES} times in a row",
            "check whether another process keeps writing that object",
            code="database-unavailable",
        )

    def _witnesses(self, objects: JournalObjects) -> tuple[dict[str, str], str | None]:
        found = objects.get(self._key)
        try:
            return (_WITNESSES.validate_json(found.body), found.etag) if found else ({}, None)
        except ValidationError:
            raise OperatorError(
                f"{objects.url(self._key)} was not written by a relay",
                "restore the object",
                code="state-unreadable",
            ) from None
