"""Keeps a re-anchoring from comparing a journal whose prepared transactions are undecided.

A restored backup has the transactions that were prepared when it was taken. The lost history may
have committed them, and the relay may have published their rows. The comparison cannot see those
rows, so a commit after it would publish them again.
"""

from contextlib import closing
from typing import Final

from bridge.admin.context import JournalContext
from bridge.admin.health.lag import open_journal_health
from bridge.admin.text import listed
from bridge.errors import OperatorError
from bridge.journals.ports.health import JournalHealth
from bridge.retry import attempts

__all__ = ["await_prepared_transactions"]

WAIT_S = 10.0
"""An application's own two-phase commits end far sooner."""

_PAUSE_S: Final = 0.25


def await_prepared_transactions(context: JournalContext) -> None:
    """Wait until the transactions that are prepared now have ended.

    Raises:
        OperatorError: some have not.
    """
    if not context.journal.capabilities.has_commit_order:
        return
    with closing(open_journal_health(context)) as health:
        waiting = _prepared(health)
        for _ in attempts(WAIT_S, _PAUSE_S):
            still = waiting.keys() & _prepared(health).keys()
            if not still:
                return
    names = listed(sorted({repr(waiting[transaction]) for transaction in still}))
    raise OperatorError(
        f"journal {context.name}: a prepared transaction may hold events that the topics have "
        f"already, and would publish them again: {names}",
        "commit or roll back each, with COMMIT PREPARED or ROLLBACK PREPARED on PostgreSQL and "
        "XA COMMIT or XA ROLLBACK on MySQL, and then run the command again",
        code="reanchor-refused",
    )


def _prepared(health: JournalHealth) -> dict[int, str]:
    """Return the names of the prepared transactions that the role can see, by their ids."""
    blockers = health.blockers() or ()
    return {found.transaction: found.prepared for found in blockers if found.prepared is not None}
