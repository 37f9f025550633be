"""Detect that the binary log was reset while no relay was running.

After a reset, GTIDs start again. Once there are as many as before, the cursor's position exists
again, and the transactions up to it would be skipped. So the relay periodically records the event
at one offset of the log, and compares it when it reconnects.
"""

import json
import re

from bridge.errors import OperatorError
from bridge.journals.mysql.binlog.gtid_range import log_status
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.state import read_state, timeline, write_state
from bridge.journals.mysql.db.statements import load
from bridge.journals.shared.restores.witness import IF_LOG_GAP, REANCHOR

__all__ = ["NOTED_EVENT", "end_of_log", "note_event", "require_same_log"]

NOTED_EVENT = "binlog_event"
"""Key of the recorded event in `bridge_state`."""

BinlogOffset = tuple[str, int]
"""A file and an offset in it."""


def end_of_log(session: MysqlSession) -> BinlogOffset:
    """Return where the next event will be written."""
    file, offset, *_ = log_status(session)
    return file, int(offset)


def note_event(session: MysqlSession, reader: tuple[str, str], at: BinlogOffset) -> None:
    """Record the event that was written at an earlier end of the log, if there is one."""
    event = _event_at(session, at)
    if event is not None:
        noted = [timeline(session), *at, event]
        write_state(session, reader, {NOTED_EVENT: json.dumps(noted)})


def require_same_log(session: MysqlSession, reader: tuple[str, str], display_name: str) -> None:
    """Raise `OperatorError` unless the recorded event is still there, or was purged normally."""
    noted = read_state(session, *reader).get(NOTED_EVENT)
    if noted is None:
        return
    server, file, offset, event = json.loads(noted)
    if server != timeline(session):
        return  # another server has another log, with the same transactions
    files = [name for name, *_ in session.rows(load("binlog", "files"))]
    if file in files:
        if _event_at(session, (file, offset)) == event:
            return
    elif all(_number(log_file) > _number(file) for log_file in files):
        return
    raise OperatorError(
        f"journal {display_name}: the binary log was replaced: {event} is not in {file} "
        f"at {offset}",
        f"it was reset; run `bridge init`, which sets a new start position; {REANCHOR}. "
        + IF_LOG_GAP,
        code="log-lost",
    )


def _event_at(session: MysqlSession, at: BinlogOffset) -> str | None:
    file, offset = at
    statement = load("binlog", "event").format(offset=int(offset))
    try:
        found = session.rows(statement, {"file": file})
    except OperatorError:  # no event starts at this offset
        return None
    return str(found[0][5]) if found else None


def _number(file: str) -> int:
    digits = re.search(r"\d+$", file)
    return int(digits[0]) if digits else 0
