"""Which transactions a server's binary log has, and which of them a snapshot sees."""

import re
import time
from typing import Any

from bridge.core.model.gtids import GtidState
from bridge.errors import OperatorError, SetupError, UnavailableError
from bridge.journals.mysql.db.server import release
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.shared.witness import REANCHOR

__all__ = ["GoneError", "end_at_snapshot", "end_behind", "end_now", "log_status"]

COMMIT_LIMIT_S = 60.0
"""How long commits that are under way are waited for; they may wait for a replica."""

_PAUSE_S = 0.005


class GoneError(OperatorError):
    """The server cannot give the log from a place on."""

    def __init__(self, what: str) -> None:
        super().__init__(
            what,
            "the log was purged or reset, or the server is one that lacks these transactions; "
            f"run `bridge init`, which makes a new beginning; {REANCHOR}",
            code="log-lost",
        )


def log_status(session: MysqlSession) -> tuple[Any, ...]:
    """The newest file, its size, databases that are logged, and databases that are not."""
    renamed = not session.is_mariadb and release(session.version) >= (8, 2)
    return session.rows(load("binlog", "status" if renamed else "master_status"))[0][:4]


def end_now(session: MysqlSession) -> GtidState:
    """All transactions that were logged.

    Raises:
        SetupError: they get no ids, or some have ids that cannot be asked for.
    """
    return _extent(session)[0]


def end_behind(session: MysqlSession, shown: str, taken: GtidState) -> GtidState:
    """As `end_now`, for a reader of the journal `shown` that has taken some of them.

    MySQL itself would serve a reader that has transactions of another server which it lacks, and
    does not tell a connected one of those that were added to `gtid_purged`, as a dump does it.

    Raises:
        GoneError: the server lacks what was taken, or its log lacks what was not.
    """
    logged, purged = _extent(session)
    if logged.covers(taken) and taken.covers(purged):
        return logged
    has = f"no longer has {purged}" if logged.covers(taken) else f"goes up to [{logged}]"
    raise GoneError(f"journal {shown}: the binary log {has}, the cursor stands behind {taken}")


def end_at_snapshot(session: MysqlSession) -> GtidState:
    """All transactions that the session's consistent snapshot sees; on MySQL some later ones, too.

    Raises:
        SetupError: the server does not tell.
    """
    if not session.is_mariadb:
        _await_commits(session)
        return end_now(session)
    shown = {name.lower(): value for name, value in session.rows(load("binlog", "snapshot"))}
    file, place = shown["binlog_snapshot_file"], int(shown["binlog_snapshot_position"])
    gtids = session.value(load("binlog", "gtids_at"), {"file": file, "place": place})
    if gtids is None:
        raise SetupError(
            f"MySQL: the server does not tell the transactions before {file}:{place}",
            "check log_bin; if that file has a row larger than max_allowed_packet, run "
            "FLUSH BINARY LOGS; then run the command again",
            code="database-settings",
        )
    return GtidState.parse(gtids)


def _extent(session: MysqlSession) -> tuple[GtidState, GtidState]:
    statement = load("binlog", "extent_mariadb" if session.is_mariadb else "extent_mysql")
    [(logged, purged, mode)] = session.rows(statement)
    if mode != "ON":  # the end would stand still while events are written
        raise SetupError(
            f"gtid_mode is {mode}: transactions have no ids",
            "set it to ON",
            code="database-settings",
        )
    if tag := re.search(r":([a-z_]\w*)", logged):
        raise SetupError(
            f"the server has tagged GTIDs (tag {tag[1]}), by which its binary log cannot be read",
            "use ordering gaps",
            code="database-settings",
        )
    return GtidState.parse(logged), GtidState.parse(purged)


def _await_commits(session: MysqlSession) -> None:
    """MySQL makes a transaction visible first, and adds it to `gtid_executed` then."""
    waiting, deadline = _committing(session), time.monotonic() + COMMIT_LIMIT_S
    while waiting := waiting & _committing(session):
        if time.monotonic() > deadline:
            raise UnavailableError(
                f"MySQL: transactions have not ended within {COMMIT_LIMIT_S:.0f} s of getting "
                f"their ids (number#session): {', '.join(sorted(waiting))}",
                "end these sessions, and run the command again",
                code="database-unavailable",
            )
        time.sleep(_PAUSE_S)


def _committing(session: MysqlSession) -> set[str]:
    return set(re.findall(r"\d+#\d+", session.value(load("binlog", "committing"))))
