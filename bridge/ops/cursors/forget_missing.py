"""`bridge cursors forget-missing`: expire gaps if the database hides its open transactions."""

from collections.abc import Mapping
from contextlib import closing
from dataclasses import replace
from functools import partial

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import commit_fenced
from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import GapsPosition
from bridge.errors import OperatorError
from bridge.kafka.client.brokers import brokers_of
from bridge.relay.factory import process_name

__all__ = ["MissingIdExpirer"]


class MissingIdExpirer:
    """Removes the missing ids from the cursors of all shards of a journal.

    Attributes:
        missing: the number of missing ids, by shard.

    Raises:
        OperatorError: the journal does not use ordering `gaps`, or has no cursor yet.
    """

    def __init__(self, config: Config, journal: str) -> None:
        self._context = JournalContext(config, journal, brokers_of(config))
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
        self._context.require_no_running_relays()
        for shard in self.missing:
            seen = self._cursor(shard)
            self._require_caught_up(seen)
            change = partial(self._without_missing, seen=seen)
            commit_fenced(self._context, shard, change)

    def _cursor(self, shard: int) -> Cursor | None:
        return self._context.cursor_store(shard).latest()

    def _position(self, cursor: Cursor | None) -> GapsPosition:
        if cursor is None or not isinstance(cursor.position, GapsPosition):
            raise OperatorError(
                f"journal {self._context.name}: its cursor does not track missing ids",
                "this command needs a journal with ordering gaps that a relay has published from",
                code="command-refused",
            )
        return cursor.position

    def _require_caught_up(self, cursor: Cursor | None) -> None:
        position = self._position(cursor)
        shard = cursor.shard if cursor else 0
        with closing(self._context.open_probe(shard, writes_checkpoint=True)) as journal:
            journal.attach(cursor)
            waits = bool(journal.read(position, settle=False).rows)
        if waits:
            raise OperatorError(
                f"journal {self._context.name}: there are unpublished rows, which may have "
                "these ids",
                "keep the writers stopped, run `bridge relay --until-caught-up`, then this again",
                code="command-refused",
            )

    def _without_missing(self, found: Cursor | None, seen: Cursor | None) -> Cursor:
        if found is None or found != seen:
            raise OperatorError(
                f"journal {self._context.name}: its cursor changed while this command ran",
                "run this again",
                code="command-refused",
            )
        position = self._position(found)
        return replace(found, owner=process_name(), position=position.without(position.missing))
