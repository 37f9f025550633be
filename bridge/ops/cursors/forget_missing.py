"""`bridge cursors forget-missing`: expire gaps if the database hides its open transactions."""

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
    """Removes the missing ids from the cursors of all shards of a journal.

    Attributes:
        missing: the number of missing ids, by shard.

    Raises:
        OperatorError: the journal does not use ordering `gaps`, or has no cursor yet.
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
        """Commit the cursors without their missing ids.

        Raises:
            FencedError: relays are running.
            OperatorError: the journal has unpublished rows, which may have these ids.
        """
        require_no_running_relays(self._config, self._journal, self._brokers)
        for shard in self.missing:
            seen = self._cursor(shard)
            self._require_caught_up(seen)
            change = partial(self._without_missing, seen=seen)
            commit_fenced(self._config, self._journal, shard, self._brokers, change)

    def _cursor(self, shard: int) -> Cursor | None:
        return cursor_store(self._config, self._journal, shard, self._brokers.settings).latest()

    def _position(self, cursor: Cursor | None) -> GapsPosition:
        if cursor is None or not isinstance(cursor.position, GapsPosition):
            raise OperatorError(
                f"journal {self._journal}: its cursor does not track missing ids",
                "this command needs a journal with ordering gaps that a relay has published from",
                code="command-refused",
            )
        return cursor.position

    def _require_caught_up(self, cursor: Cursor | None) -> None:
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
                f"journal {self._journal}: there are unpublished rows, which may have these ids",
                "keep the writers stopped, run `bridge relay --until-caught-up`, then this again",
                code="command-refused",
            )

    def _without_missing(self, found: Cursor | None, seen: Cursor | None) -> Cursor:
        if found is None or found != seen:
            raise OperatorError(
                f"journal {self._journal}: its cursor changed while this command ran",
                "run this again",
                code="command-refused",
            )
        position = self._position(found)
        return replace(found, owner=process_name(), position=position.without(position.missing))
