"""Which transactions have changed rows, from a list that is renewed only when it is let alone.

`information_schema.innodb_trx` answers from a copy as long as somebody has asked within the last
0.1 s, whoever that was. So a list counts only if it shows the very statement that asks for it, and
one that does not is a reason to ask less often.
"""

import time
from collections.abc import Callable
from random import Random

import structlog

from bridge.core.model.backoff import Backoff
from bridge.errors import SetupError
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.shared.witness import new_token

__all__ = ["TransactionList", "may_look"]

_log = structlog.get_logger("bridge.journals")

_PAUSE = Backoff(first_ms=150.0, max_ms=5_000.0)
"""Between two questions: several relays ask, and each question keeps the others' lists old."""

_COMPLETE_UP_TO = 1_000
"""Transactions; the server cuts a list that takes more than 16 MB, and says so nowhere."""

_WORTH_A_WARNING = 10
"""Copies in a row."""


class TransactionList:
    """Asks over one session, now and then.

    Args:
        session: has to be in no transaction when it is asked.
        clock_ms: a clock that does not jump.
        random: spreads the questions of several relays.
    """

    def __init__(
        self,
        session: MysqlSession,
        clock_ms: Callable[[], float] = lambda: time.monotonic() * 1_000,
        random: Random | None = None,
    ) -> None:
        self._session = session
        self._clock_ms = clock_ms
        self._random = random or Random()
        self._copies = 0
        self._next_ms = 0.0

    def writing(self) -> frozenset[int] | None:
        """Ids of the transactions that have changed rows; None: it is not known now."""
        if self._clock_ms() < self._next_ms:
            return None
        found = self._ask()
        self._copies = 0 if found is not None else self._copies + 1
        if self._copies and self._copies % _WORTH_A_WARNING == 0:
            _log.warning(
                "transactions_hidden",
                reason="other programs ask for innodb_trx so often that its list is not renewed, "
                "or it is too long",
                consequence="ids of rolled-back events are looked for until it is",
            )
        pause_ms = _PAUSE.delay_ms(1 + self._copies)
        self._next_ms = self._clock_ms() + pause_ms * self._random.uniform(1.0, 2.0)
        return found

    def _ask(self) -> frozenset[int] | None:
        with self._session.transaction():
            self._session.rows(load("fence", "join_in"))
            statement = load("fence", "transactions").format(token=new_token())
            listed = self._session.rows(statement)
        if len(listed) > _COMPLETE_UP_TO or not any(own for _, _, own in listed):
            return None
        return frozenset(int(transaction) for transaction, changed, _ in listed if changed)


def may_look(session: MysqlSession) -> bool:
    """Whether the user may see what a fence has to see."""
    try:
        session.rows("SELECT 1 FROM information_schema.innodb_trx LIMIT 1")
        session.rows(load("fence", "prepared"))
    except SetupError:
        return False
    return True
