"""`bridge_state` in MySQL and MariaDB.

A database has no identifier of its own, so it gets a random one in `bridge_state`. Replicas share
that, so the server's id serves as the timeline. A database that is restored on the same server
keeps both, and only the missing witness reveals it.
"""

import hashlib
import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import GapsPosition, Position
from bridge.drivers.failures import outage
from bridge.errors import SetupError
from bridge.journals.mysql.db.gtid_proof import executed_gtids, missing_gtids
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.ports.state import StateChange
from bridge.journals.shared.restores.witness import new_token
from bridge.journals.shared.state import SqlState
from bridge.journals.trigger.interruptions import require_uninterrupted

__all__ = [
    "MysqlState",
    "is_read_only",
    "parse_released",
    "read_state",
    "require_primary",
    "timeline",
    "write_state",
]

MAX_RELEASED_GAPS = 2_000
"""Limit for a checkpoint's gaps; rows after any further gap are not released."""

_SYSTEM = "system"
_PURGING = "purging"
"""Key of the row that a purge, or a reader that registers, locks."""


def timeline(session: MysqlSession) -> int:
    """Identify the server: MariaDB's `server_id`, or 48 bits of a hash of MySQL's `server_uuid`.

    A MySQL server that is created from a backup or a clone often keeps the `server_id`.
    """
    return _role(session)[1]


def is_read_only(session: MysqlSession) -> bool:
    """Return whether the server refuses writes, as a replica does."""
    return _role(session)[0]


def require_primary(
    session: MysqlSession, expected: int | None = None, role: Sequence[object] = ()
) -> None:
    """Raise unless the session leads to a writable server, with the timeline `expected` if given.

    A switch-over need not end a session: the server only becomes read-only, or a proxy moves it.

    Args:
        role: the result of the statement `role`, if the caller has just selected it.
    """
    read_only, found = _role(session, role)
    if read_only:
        raise SetupError(
            "MySQL: the server is read-only, as a replica is",
            "point the journal's url at the primary, which can be written to",
            code="database-not-primary",
        )
    if expected not in (None, found):
        raise outage("MySQL: the connection now leads to another primary")


def _role(session: MysqlSession, known: Sequence[Any] = ()) -> tuple[bool, int]:
    statement = load("state", "role_mariadb" if session.is_mariadb else "role_mysql")
    *flags, server = known or session.rows(statement)[0]
    read_only = any(str(flag) not in {"OFF", "0"} for flag in flags)
    if session.is_mariadb:
        return read_only, int(server)
    return read_only, int.from_bytes(hashlib.sha256(str(server).encode()).digest()[:6])


def read_state(session: MysqlSession, app: str, journal: str) -> dict[str, str]:
    """Return the keys and values stored for (app, journal)."""
    return dict(session.rows(load("state", "read"), {"app": app, "journal": journal}))


def write_state(
    session: MysqlSession, relay: tuple[str, str], values: Mapping[str, str], *, once: bool = False
) -> None:
    """Store values for (app, journal); with `once`, existing keys keep their values."""
    statement = load("state", "write_once" if once else "write")
    app, journal = relay
    for key, value in values.items():
        session.rows(statement, {"app": app, "journal": journal, "key": key, "value": value})


def parse_released(released: str) -> GapsPosition:
    """Decode the result of `MysqlState.released_at`."""
    highest, *ranges = json.loads(released)
    return GapsPosition(highest, IdRanges(tuple((first, last) for first, last in ranges)))


class MysqlState(SqlState[MysqlSession]):
    """A `ReplicatedTable` whose released positions are ids with their gaps.

    The database's identifier is stored under the table's name.
    """

    def identity(self, session: MysqlSession, expected: JournalIdentity | None) -> JournalIdentity:
        require_primary(session)  # a replica passes every other check, and must not be purged
        about = read_state(session, "", self.display_name)
        if _SYSTEM not in about:
            write_state(session, ("", self.display_name), {_SYSTEM: new_token()}, once=True)
            about = read_state(session, "", self.display_name)
        if expected is not None:
            require_uninterrupted(self.display_name, expected.system, about)
        return JournalIdentity(about[_SYSTEM], timeline(session), None)

    def log_position(self, session: MysqlSession) -> str | None:
        return executed_gtids(session)

    def missing_log(self, session: MysqlSession, _timeline: int, log: str) -> str | None:
        return missing_gtids(session, log)

    def update(self, session: MysqlSession, change: StateChange) -> None:
        with session.transaction():
            # Serialize relays on an existing row: locking it takes no gap lock, which could block
            # another relay's insert.
            session.rows(load("state", "lock"), {"journal": self.display_name})
            write_state(session, self.relay, change(self.read(session)))

    @contextmanager
    def locked(self, session: MysqlSession) -> Iterator[None]:
        with session.transaction():
            # The first statement, so that all later ones see what the previous holder committed.
            write_state(session, ("", self.display_name), {_PURGING: ""}, once=True)
            yield

    def released_at(self, position: Position) -> str | None:
        if not isinstance(position, GapsPosition):
            return None
        gaps = position.left_out(position.highest).ranges
        further = gaps[MAX_RELEASED_GAPS:]
        highest = further[0][0] - 1 if further else position.highest
        return json.dumps([highest, *gaps[:MAX_RELEASED_GAPS]])

    def purged_past(self, released: str, position: Position) -> str | None:
        purged = parse_released(released)
        if isinstance(position, GapsPosition):
            needed = position.left_out(purged.highest).up_to(purged.highest)
            if not needed - purged.missing:
                return None
        return str(purged)

    def _execute(self, session: MysqlSession, name: str, params: dict[str, str]) -> Sequence[Any]:
        return session.rows(load("state", name), params)
