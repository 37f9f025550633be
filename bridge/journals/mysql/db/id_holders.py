"""Find the transactions that may hold a missing id, and detect when all of them have ended.

A statement allocates an id, which becomes visible when its transaction commits. The horizon waits
for three sets, in this order:

1. the running *statements* that may write: one may have allocated an id without having inserted its
row, and then its transaction shows no changes yet;
2. once those have ended, the *transactions* that have changed rows;
3. once those have ended, the *prepared* (XA) transactions, which outlive their sessions.

Readers never delay it: neither a long query nor a session that waits in GET_LOCK.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple

from bridge.journals.mysql.db.open_transactions import TransactionList
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load

__all__ = ["MysqlHorizon", "replication_runs"]

_NO_STATEMENT = frozenset({"Sleep", "Daemon", "Binlog Dump", "Binlog Dump GTID"})
_REPLICATION = "system user"

_BUSY = "Busy"
"""MariaDB could not inspect the session, so the listed statement is not the running one."""

_READS = re.compile(r"(?:\s|\(|/\*.*?\*/)*(?:SELECT|DO)\b", re.IGNORECASE | re.DOTALL)
"""Statements that allocate no id. An INSERT in a function that they call is listed by itself."""


class _Process(NamedTuple):
    """A row of SHOW PROCESSLIST."""

    id: int
    user: str
    command: str
    seconds: int
    text: str


class _Statement(NamedTuple):
    """A session's running statement: the start of its text, if known, and its age."""

    text: str | None
    seconds: int

    def may_be(self, earlier: _Statement) -> bool:
        """Return whether this may still be the statement that was seen earlier."""
        # A lower age means that the session is running the same text again.
        same_text = None in (self.text, earlier.text) or self.text == earlier.text
        return same_text and self.seconds >= earlier.seconds


class MysqlHorizon:
    """The `TransactionHorizon` of MySQL and MariaDB.

    Args:
        session: must not be in a transaction.
        transactions: shared by all horizons of a session.
    """

    def __init__(self, session: MysqlSession, transactions: TransactionList) -> None:
        self._session = session
        self._list = transactions
        self._statements = _running(session)
        self._transactions: frozenset[int] | None = None
        self._prepared: frozenset[object] | None = None

    def has_passed(self) -> bool:
        return self._statements_ended() and self._transactions_ended() and self._prepared_ended()

    def _statements_ended(self) -> bool:
        if self._statements:
            now = _running(self._session)
            self._statements = {
                session: earlier
                for session, earlier in self._statements.items()
                if session in now and now[session].may_be(earlier)
            }
        return not self._statements

    def _transactions_ended(self) -> bool:
        if self._transactions is None or self._transactions:
            listed = self._list.writing()
            if listed is None:
                return False
            self._transactions = _remaining(self._transactions, listed)
        return not self._transactions

    def _prepared_ended(self) -> bool:
        if self._prepared is None or self._prepared:
            listed = frozenset(self._session.rows(load("open_transactions", "prepared")))
            self._prepared = _remaining(self._prepared, listed)
        return not self._prepared


def replication_runs(session: MysqlSession) -> bool:
    """Return whether the server runs replication threads, as far as the user can see."""
    return any(
        process.user == _REPLICATION and process.command != "Daemon"
        for process in _processes(session)
    )


def _processes(session: MysqlSession) -> list[_Process]:
    # MariaDB cuts a statement's text after 100 bytes, also inside a character.
    listed = session.undecoded_rows(load("open_transactions", "statements"))
    return [
        _Process(id_, _text(user), _text(command), int(seconds or 0), _text(text))
        for id_, user, _, _, command, seconds, _, text, *_ in listed
    ]


def _text(data: bytes | None) -> str:
    return (data or b"").decode(errors="replace")


def _running(session: MysqlSession) -> Mapping[int, _Statement]:
    """Return the statements that may allocate ids, by session."""
    return {
        process.id: _Statement(None if process.command == _BUSY else process.text, process.seconds)
        for process in _processes(session)
        if process.command not in _NO_STATEMENT
        and process.id != session.id
        and not _READS.match(process.text)
    }


def _remaining[T](before: frozenset[T] | None, now: frozenset[T]) -> frozenset[T]:
    """Return the members of `before` that are still present; at the first call, all of `now`."""
    return now if before is None else before & now
