"""List the open transactions that may hold uncommitted events."""

from collections.abc import Sequence

from bridge.journals.mysql.db.open_transactions import can_list_transactions
from bridge.journals.mysql.db.session import MysqlSession
from bridge.journals.mysql.db.statements import load
from bridge.journals.ports.health import Blocker

__all__ = ["blockers"]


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
