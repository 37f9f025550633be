"""Which transactions may hold an id that is missing, and whether the last of them has ended.

An id is taken by a statement, and becomes visible when its transaction commits. In this order:

1. the *statements* that run now and may write: one of them may have taken an id and not have
   inserted the row, and then its transaction has changed nothing yet;
2. when all of them have ended, the *transactions* that have changed rows;
3. when all of them have ended, the *prepared* ones (XA): they outlive their session.

Whoever only reads holds nobody up: neither a long query nor a session that waits for GET_LOCK.
"""

import re
from collections.abc import Mapping
from typing import NamedTuple, TypeVar

from bridge.journals.mysql.db.open_transactions import TransactionList
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load

__all__ = ["MysqlHorizon", "replication_runs"]

_NO_STATEMENT = frozenset({"Sleep", "Daemon", "Binlog Dump", "Binlog Dump GTID"})
_REPLICATION = "system user"

_BUSY = "Busy"
"""MariaDB could not look at the session: what it says of it is not what it executes."""

_READS = re.compile(r"(?:\s|\(|/\*.*?\*/)*(?:SELECT|DO)\b", re.IGNORECASE | re.DOTALL)
"""What takes no id. An INSERT within a function that it calls is shown as that INSERT."""

T = TypeVar("T")


class _Statement(NamedTuple):
    """What a session executes: the beginning of its text, if that is known, and since when."""

    text: str | None
    seconds: int

    def may_be(self, earlier: "_Statement") -> bool:
        """Whether it may still be the one that was seen earlier."""
        # A shorter time than before: the session executes the same text anew.
        same_text = None in (self.text, earlier.text) or self.text == earlier.text
        return same_text and self.seconds >= earlier.seconds


class MysqlHorizon:
    """See :class:`bridge.journals.gaps.database.TransactionHorizon`.

    Args:
        session: has to be in no transaction.
        transactions: shared by the fences of a session.
    """

    def __init__(self, session: MysqlSession, transactions: TransactionList) -> None:
        self._session = session
        self._list = transactions
        self._statements = _running(session)
        self._transactions: frozenset[int] | None = None
        self._prepared: frozenset[object] | None = None

    def has_passed(self) -> bool:
        """See the protocol."""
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
            self._transactions = _left(self._transactions, listed)
        return not self._transactions

    def _prepared_ended(self) -> bool:
        if self._prepared is None or self._prepared:
            listed = frozenset(self._session.rows(load("fence", "prepared")))
            self._prepared = _left(self._prepared, listed)
        return not self._prepared


def replication_runs(session: MysqlSession) -> bool:
    """Whether the server applies what another one has committed, as far as the user may see it."""
    listed = session.rows(load("fence", "statements"))
    return any(row[1] == _REPLICATION and row[4] != "Daemon" for row in listed)


def _running(session: MysqlSession) -> Mapping[int, _Statement]:
    """By session, the statements that may take ids."""
    return {
        row[0]: _Statement(None if row[4] == _BUSY else row[7] or "", int(row[5] or 0))
        for row in session.rows(load("fence", "statements"))
        if row[4] not in _NO_STATEMENT and row[0] != session.id and not _READS.match(row[7] or "")
    }


def _left(before: frozenset[T] | None, now: frozenset[T]) -> frozenset[T]:
    """Who was there before and still is; at first all that are there now."""
    return now if before is None else before & now
