"""Prove from the timeline history that a promoted standby has the former primary's WAL.

A promotion starts a timeline, whose history file lists the LSN at which each ancestor ended. The
WAL up to that LSN is the ancestor's, byte for byte.
"""

from collections.abc import Iterator
from contextlib import closing
from typing import NamedTuple

from psycopg import ClientCursor

from bridge.drivers import postgres
from bridge.journals.ports.findings import Finding, warning
from bridge.journals.postgres.db.catalog import Connection
from bridge.journals.postgres.db.durability import lsn, lsn_text
from bridge.journals.postgres.db.refusals import attempt, may_replicate
from bridge.journals.postgres.db.statements import load
from bridge.journals.postgres.db.wal_functions import usable_timeline

__all__ = ["REPLICATION_HINT", "check_switch_over", "missing_wal", "missing_wal_in"]

REPLICATION_HINT = "give the role REPLICATION; on RDS and Aurora, GRANT rds_replication to it"

_GRANT = f"{REPLICATION_HINT}. On a server of your own, EXECUTE on pg_read_file(text) is enough"

_RECOVERY_TARGETS = ("after ", "before ", "at restore point", "reached consistency")
"""How the reason in a history file begins if recovery was stopped at a target."""


class _Access(NamedTuple):
    """The server's timeline, and whether the role can read its history as a file."""

    timeline: int
    reads_files: bool


def missing_wal(conn: Connection, timeline: int, needed: int) -> str | None:
    """Return why the server may lack WAL of `timeline` before the LSN `needed`; None if not."""
    access = _access(conn)
    if timeline > access.timeline:
        return "that timeline is not in the server's history"
    if access.reads_files:
        path = f"pg_wal/{access.timeline:08X}.history"
        [(history,)] = conn.execute("SELECT pg_catalog.pg_read_file(%s)", [path])
    elif may_replicate(conn):
        history = _replicated_history(conn, access.timeline)
    else:
        return f"the role may not read the timeline history to check the new primary ({_GRANT})"
    return missing_wal_in(history, timeline, needed)


def missing_wal_in(history: str, timeline: int, needed: int) -> str | None:
    """Do as `missing_wal`, with the content of a history file."""
    lines = (line.split("\t", 2) for line in history.splitlines() if line.strip()[:1].isdigit())
    ends = {int(timeline): (lsn(end), "".join(reason)) for timeline, end, *reason in lines}
    if timeline not in ends:
        return "that timeline is not in the server's history"
    # A standby that is promoted before it has reached its newest timeline cuts earlier ones short.
    if (end := min(at for ended, (at, _) in ends.items() if ended >= timeline)) < needed:
        return f"the server has its WAL up to {lsn_text(end)}, the cursor needs {lsn_text(needed)}"
    for ended, (_, reason) in ends.items():
        if ended >= timeline and reason.startswith(_RECOVERY_TARGETS):
            return f"the server comes from a point-in-time recovery ({reason.strip()})"
    return None


def check_switch_over(conn: Connection) -> Iterator[Finding]:
    """Warn if the server has a standby, and this role could not pass a switch-over to it."""
    if attempt(conn, load("barrier")["has_standbys"]) != [(True,)] or usable_timeline(conn) is None:
        return  # without a timeline, the relay's markers are the proof
    if not (_access(conn).reads_files or may_replicate(conn)):
        yield warning(
            f"role {conn.info.user} may not read the timeline history: after a switch-over, "
            "relays stop until `bridge cursors reanchor` has run",
            _GRANT,
        )


def _access(conn: Connection) -> _Access:
    [row] = conn.execute(load("barrier")["history_access"])
    return _Access(*row)


def _replicated_history(conn: Connection, timeline: int) -> str:
    """Fetch a history file through a replication connection to the same server."""
    with closing(
        postgres.Connection.connect(
            conn.info.dsn,
            password=conn.info.password or None,
            replication="database",
            autocommit=True,
            cursor_factory=ClientCursor,
        )
    ) as walsender:
        result = walsender.execute(f"TIMELINE_HISTORY {timeline}".encode()).pgresult
        content = result.get_value(0, 1) if result else None  # older servers mislabel it as bytea
        return (content or b"").decode(errors="replace")
