"""Query which GTIDs a server's binary log has, and which of them a snapshot sees."""

import re
from typing import Any

from bridge.core.model.gtids import GtidState, gtid_tag
from bridge.errors import OperatorError, SetupError, UnavailableError
from bridge.journals.mysql.db.server import release
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.shared.restores.witness import IF_LOG_GAP, REANCHOR
from bridge.retry import attempts

__all__ = [
    "GoneError",
    "end_after",
    "end_at_snapshot",
    "end_now",
    "end_of_visible",
    "log_status",
    "oldest_retained",
]

COMMIT_LIMIT_S = 60.0
"""How long to wait for commits in progress; they may be waiting for a replica."""

_PAUSE_S = 0.005
_FIRST_OFFSET = 4


class GoneError(OperatorError):
    """The binary log after a position is no longer available."""

    def __init__(self, what: str) -> None:
        super().__init__(
            what,
            "the log was purged or reset, or the server is one that lacks these transactions; "
            f"run `bridge init`, which sets a new start position; {REANCHOR}. {IF_LOG_GAP}",
            code="log-lost",
        )


def log_status(session: MysqlSession) -> tuple[Any, ...]:
    """Return the newest file, its size, `binlog_do_db` and `binlog_ignore_db`."""
    renamed = not session.is_mariadb and release(session.version) >= (8, 2)
    return session.rows(load("binlog", "status" if renamed else "master_status"))[0][:4]


def end_now(session: MysqlSession) -> GtidState:
    """Return the GTIDs of all logged transactions.

    Raises:
        SetupError: GTIDs are off, or some are tagged and cannot be requested.
    """
    return _extent(session)[0]


def end_after(session: MysqlSession, display_name: str, taken: GtidState) -> GtidState:
    """Do as `end_now`, and check that the log continues exactly after the GTIDs in `taken`.

    MySQL itself would serve a reader that has another server's transactions which it lacks, and
    does not notify a connected reader when a loaded dump adds GTIDs to `gtid_purged`.

    Raises:
        GoneError: the server lacks a transaction that was read, or has purged an unread one.
    """
    logged, purged = _extent(session)
    if logged.covers(taken) and taken.covers(purged):
        return logged
    has = f"no longer has {purged}" if logged.covers(taken) else f"goes up to [{logged}]"
    raise GoneError(f"journal {display_name}: the binary log {has}, the cursor is after {taken}")


def oldest_retained(session: MysqlSession) -> GtidState:
    """Return the GTIDs before the oldest file of the binary log."""
    if not session.is_mariadb:
        return _extent(session)[1]
    first = {"file": session.value(load("binlog", "files")), "offset": _FIRST_OFFSET}
    return GtidState.parse(session.value(load("binlog", "gtids_at"), first) or "")


def end_of_visible(session: MysqlSession) -> GtidState:
    """Do as `end_now`, and include every transaction whose rows were visible before the call."""
    if not session.is_mariadb:
        _await_commits(session)
    return end_now(session)


def end_at_snapshot(session: MysqlSession) -> GtidState:
    """Return the GTIDs that the session's snapshot sees; on MySQL, possibly some later ones too.

    Raises:
        SetupError: the server does not report them.
    """
    if not session.is_mariadb:
        return end_of_visible(session)
    status = {name.lower(): value for name, value in session.rows(load("binlog", "snapshot"))}
    file, offset = status["binlog_snapshot_file"], int(status["binlog_snapshot_position"])
    gtids = session.value(load("binlog", "gtids_at"), {"file": file, "offset": offset})
    if gtids is None:
        raise SetupError(
            f"MySQL: the server does not report the GTIDs before {file}:{offset}",
            "check log_bin; if that file has a row larger than max_allowed_packet, run "
            "FLUSH BINARY LOGS; then run the command again",
            code="database-settings",
        )
    return GtidState.parse(gtids)


def _extent(session: MysqlSession) -> tuple[GtidState, GtidState]:
    statement = load("binlog", "extent_mariadb" if session.is_mariadb else "extent_mysql")
    [(logged, purged, mode)] = session.rows(statement)
    if mode != "ON":  # the end position would not advance while events are written
        raise SetupError(
            f"gtid_mode is {mode}: transactions have no ids",
            "set it to ON",
            code="database-settings",
        )
    if tag := gtid_tag(logged):
        raise SetupError(
            f"the server has tagged GTIDs (tag {tag}), by which its binary log cannot be read",
            "use the trigger. As an administrator, set log_bin_trust_function_creators = ON. Stop "
            "the writers and the relays, and run `bridge uninstall --drop-events`. Remove "
            "`ordering` from the journal, and run `bridge init`, with --relay-role if the relay "
            "has its own user. If a relay has run before, then run `bridge cursors reanchor "
            "--drop-events`, which publishes the rows that the table still has",
            code="database-settings",
        )
    return GtidState.parse(logged), GtidState.parse(purged)


def _await_commits(session: MysqlSession) -> None:
    """Wait for running commits: MySQL adds a transaction to `gtid_executed` after it is visible."""
    waiting = _committing(session)
    for _ in attempts(COMMIT_LIMIT_S, _PAUSE_S):
        waiting &= _committing(session)
        if not waiting:
            return
    raise UnavailableError(
        f"MySQL: transactions have not ended within {COMMIT_LIMIT_S:.0f} s of getting "
        f"their ids (number#session): {', '.join(sorted(waiting))}",
        "end these sessions, and run the command again",
        code="database-unavailable",
    )


def _committing(session: MysqlSession) -> set[str]:
    return set(re.findall(r"\d+#\d+", session.value(load("binlog", "committing"))))
