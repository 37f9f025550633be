"""Giving up missing ids at an operator's word, where no database tells who may hold them."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import GapsPosition
from bridge.errors import OperatorError
from bridge.journals.ports.journal import PageLimits
from bridge.journals.registry import open_journal
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import cursor_store
from bridge.ops.cursors.fenced_commit import commit_fenced
from bridge.relay.factory import process_name, require_no_running_relays

__all__ = ["MissingIdExpirer"]


class MissingIdExpirer:
    """Forgets the ids that are missing in one journal, for all of its shards.

    Attributes:
        missing: how many ids, by shard.

    Raises:
        OperatorError: the journal is not read by its ids, or no relay has begun.
    """

    def __init__(self, config: Config, journal: str) -> None:
        self._config = config
        self._journal = journal
        self._brokers = brokers_of(config)
        self.missing: Mapping[int, int] = {
            shard: self._position(self._cursor(shard)).missing.size
            for shard in range(config.relay.shards)
        }

    def run(self) -> None:
        """Commit cursors without missing ids; relays have to be stopped.

        Raises:
            FencedError: relays are running.
            OperatorError: rows wait that no relay has published: they may have these ids.
        """
        require_no_running_relays(self._config, self._journal, self._brokers)
        for shard in self.missing:
            seen = self._cursor(shard)
            self._require_nothing_waits(seen)
            change = partial(self._forgotten, seen=seen)
            commit_fenced(self._config, self._journal, shard, self._brokers, change)

    def _cursor(self, shard: int) -> Cursor | None:
        return cursor_store(self._config, self._journal, shard, self._brokers.settings).latest()

    def _position(self, cursor: Cursor | None) -> GapsPosition:
        if cursor is None or not isinstance(cursor.position, GapsPosition):
            raise OperatorError(
                f"journal {self._journal}: its cursor tells of no missing ids",
                "only journals with ordering gaps have some, once a relay has published from them",
                code="command-refused",
            )
        return cursor.position

    def _require_nothing_waits(self, cursor: Cursor | None) -> None:
        position = self._position(cursor)
        journal = open_journal(
            self._config, self._journal, PageLimits(1, 1), cursor.shard if cursor else 0
        )
        try:
            journal.attach(cursor)
            waits = bool(journal.read(position, settle=False).rows)
        finally:
            journal.close()
        if waits:
            raise OperatorError(
                f"journal {self._journal}: rows wait to be published, perhaps with these ids",
                "keep the writers stopped, run `bridge relay --until-caught-up`, then this again",
                code="command-refused",
            )

    def _forgotten(self, found: Cursor | None, seen: Cursor | None) -> Cursor:
        if found is None or found != seen:
            raise OperatorError(
                f"journal {self._journal}: its cursor has changed meanwhile",
                "run this again",
                code="command-refused",
            )
        position = self._position(found)
        return replace(found, owner=process_name(), position=position.without(position.missing))
