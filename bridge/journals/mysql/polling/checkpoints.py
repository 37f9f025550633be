"""What the readers of an outbox claim, in the `bridge_state` of MySQL and MariaDB.

A released place is a `GapsPosition`: the rows up to an id, without those that were not there yet.
"""

import json
from collections.abc import Callable

from bridge.core.model.cursor import Cursor
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import GapsPosition, Position
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import write_state
from bridge.journals.mysql.db.statements import load
from bridge.journals.ports.outbox import (
    CHECKPOINT_KEY,
    NO_CHECKPOINT,
    PurgeCheckpoint,
    purged_past_cursor,
)
from bridge.journals.shared.witness import new_token

__all__ = ["ClaimKeeper", "place_of", "released_at"]

MAX_NAMED = 2_000
"""Ranges of ids that a claim leaves out; where there are more, what lies behind them waits."""

_PURGING = "purging"
"""Key of a row in `bridge_state` that is locked by whoever purges or begins."""


def place_of(position: GapsPosition) -> str:
    """What was taken at a position, as a claim says it."""
    ranges = position.left_out(position.highest).ranges
    highest = position.highest if len(ranges) <= MAX_NAMED else ranges[MAX_NAMED][0] - 1
    return json.dumps([highest, *ranges[:MAX_NAMED]])


def released_at(place: str) -> GapsPosition:
    """Read what `place_of` gave."""
    highest, *ranges = json.loads(place)
    return GapsPosition(highest, IdRanges(tuple((first, last) for first, last in ranges)))


class ClaimKeeper:
    """The claims on one outbox, and that of one reader.

    Args:
        relay: (app, journal): the reader.
        table: the journal, as errors name it.
        token: makes the id of a new life.
    """

    def __init__(
        self, relay: tuple[str, str], table: str, token: Callable[[], str] = new_token
    ) -> None:
        self._relay = relay
        self._reader = {"app": relay[0], "journal": relay[1], "key": CHECKPOINT_KEY}
        self._table = table
        self._token = token

    def enter(self, session: MysqlSession, system: str, cursor: Cursor | None) -> None:
        """Make sure that nothing behind the cursor is purged from now on, nor was before.

        Args:
            system: identifier of this database.
            cursor: None for a reader that begins: it needs every row, whatever was claimed before.

        Raises:
            OperatorError: rows behind the cursor may be purged.
        """
        found = None if cursor is None else self.own(session)
        if cursor is not None and found is not None and found.system == system:
            if why := _passed(found, cursor.position):
                raise purged_past_cursor(self._table, why)
            return
        with session.transaction():
            self.lock(session)
            forgotten_at = cursor.position if cursor is not None and found is None else None
            if forgotten_at is not None and (why := self.problem(session, forgotten_at)):
                raise purged_past_cursor(self._table, why)
            write_state(
                session, self._relay, {CHECKPOINT_KEY: PurgeCheckpoint(self._token(), system).text}
            )

    def problem(self, session: MysqlSession, position: Position) -> str | None:
        """Why rows behind a position may be purged; None if they are not."""
        if found := self.own(session):
            return _passed(found, position)
        return NO_CHECKPOINT if session.value(load("outbox", "was_purged")) else None

    def lock(self, session: MysqlSession) -> None:
        """Keep others from purging and from beginning until the transaction ends.

        It has to be its first statement: what others did before shows to all later ones.
        """
        write_state(session, ("", self._table), {_PURGING: ""}, once=True)

    def own(self, session: MysqlSession) -> PurgeCheckpoint | None:
        """The reader's claim; None: it never began, or was forgotten."""
        found = session.rows(load("outbox", "own_claim"), self._reader)
        return PurgeCheckpoint.parse(found[0][0]) if found else None

    def replace(
        self, session: MysqlSession, before: PurgeCheckpoint, after: PurgeCheckpoint
    ) -> None:
        """Change the reader's claim if it is still the one from before."""
        values = {"before": before.text, "value": after.text}
        session.rows(load("outbox", "replace_claim"), {**self._reader, **values})

    def all(self, session: MysqlSession) -> list[PurgeCheckpoint]:
        """The claims of all readers."""
        found = session.rows(load("outbox", "claims"), {"key": CHECKPOINT_KEY})
        return [PurgeCheckpoint.parse(value) for (value,) in found]


def _passed(claim: PurgeCheckpoint, position: Position) -> str | None:
    if claim.released is None:
        return None
    released = released_at(claim.released)
    if isinstance(position, GapsPosition):
        needed = position.left_out(released.highest).up_to(released.highest)
        if not needed - released.missing:
            return None
    return f"{released}, the cursor is at {position}"
