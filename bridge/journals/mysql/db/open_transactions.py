"""List the transactions that have changed rows, despite the cache of `innodb_trx`.

`information_schema.innodb_trx` returns a cached copy for as long as any client has queried it
within the last 0.1 s. So a result counts only if it shows the very statement that queries it, and a
stale result makes the relay back off.
"""

import time
from collections.abc import Sequence
from random import Random

from bridge.core.model.backoff import Backoff
from bridge.errors import SetupError
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.ports.health import Blocker
from bridge.journals.shared.restores.witness import new_token
from bridge.logs import get_logger

__all__ = ["TransactionList", "blockers", "can_list_transactions"]

_log = get_logger("bridge.journals")

_PAUSE = Backoff(first_ms=150.0, max_ms=5_000.0)
"""Pause between two queries: each query keeps the cache stale for all other relays."""

_COMPLETE_UP_TO = 1_000
"""More transactions may be incomplete: the server silently truncates the list at 16 MB."""

_WARN_AFTER = 10
"""Consecutive stale results after which a warning is logged."""


class TransactionList:
    """Queries `innodb_trx` over one session, with rate limiting.

    Args:
        session: must not be in a transaction during a query.
    """

    def __init__(self, session: MysqlSession) -> None:
        self._session = session
        self._random = Random()  # adds jitter, so that several relays do not query together
        self._stale = 0
        self._next_ms = 0.0

    def writing(self) -> frozenset[int] | None:
        """Return the ids of the transactions that have changed rows; None if unknown for now."""
        if time.monotonic() * 1_000 < self._next_ms:
            return None
        found = self._query()
        self._stale = 0 if found is not None else self._stale + 1
        if self._stale and self._stale % _WARN_AFTER == 0:
            _log.warning(
                "transactions_hidden",
                reason="other programs query innodb_trx so often that its list is not refreshed, "
                "or it is too long",
                consequence="ids of rolled-back events are polled for until it is refreshed",
            )
        pause_ms = _PAUSE.delay_ms(1 + self._stale)
        self._next_ms = time.monotonic() * 1_000 + pause_ms * self._random.uniform(1.0, 2.0)
        return found

    def _query(self) -> frozenset[int] | None:
        with self._session.transaction():
            self._session.rows(load("open_transactions", "join_in"))
            statement = load("open_transactions", "transactions").format(token=new_token())
            listed = self._session.rows(statement)
        if len(listed) > _COMPLETE_UP_TO or not any(own for _, _, own in listed):
            return None
        return frozenset(int(transaction) for transaction, changed, _ in listed if changed)


def can_list_transactions(session: MysqlSession) -> bool:
    """Return whether the user has the privileges that a transaction horizon needs."""
    try:
        session.rows("SELECT 1 FROM information_schema.innodb_trx LIMIT 1")
        session.rows(load("open_transactions", "prepared"))
    except SetupError:
        return False
    return True


def blockers(session: MysqlSession) -> Sequence[Blocker] | None:
    """Return the open transactions that have changed rows, oldest first; None without privileges.

    The server does not show which tables they have written to.
    """
    if not can_list_transactions(session):
        return None
    found = session.rows(load("catalog", "blockers"))
    prepared = ", ".join(
        _quoted(row[3]) for row in session.rows(load("open_transactions", "prepared"))
    )
    return [
        Blocker(
            transaction=int(transaction),
            pid=thread,
            prepared=prepared if thread is None else None,
            application=None,
            user=user,
            state=state,
            age_s=float(age_s),
        )
        for transaction, thread, user, state, age_s in found
    ]


def _quoted(transaction_id: bytes | str) -> str:
    return transaction_id if isinstance(transaction_id, str) else transaction_id.decode("latin-1")
