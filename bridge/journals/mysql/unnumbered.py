"""Events without numbers that are in a journal before its outbox is installed."""

from bridge.errors import SetupError
from bridge.journals.mysql.identity import read_state
from bridge.journals.mysql.session import Session
from bridge.journals.mysql.shape import engine_of
from bridge.journals.mysql.statements import Statements
from bridge.journals.mysql.table import STATE_TABLE, MysqlTable
from bridge.journals.outbox import MAX_UNNUMBERED

__all__ = ["are_waiting", "require_copyable"]


def are_waiting(session: Session, table: MysqlTable) -> bool:
    """Whether such events have to be copied, which happens once."""
    if table.shape is None or table.shape.sequence_nr or table.install is None:
        return False
    is_known = engine_of(session, STATE_TABLE) is not None
    return not (is_known and "install" in read_state(session, "", table.table))


def require_copyable(session: Session, table: MysqlTable, statements: Statements) -> None:
    """Refuse what would keep writers waiting for long, or be published in no certain order.

    Raises:
        SetupError: there are too many events, or two of one entity of which none is the first.
    """
    limit = {"limit": MAX_UNNUMBERED + 1}
    if session.value(statements.get("install", "count_waiting"), limit) > MAX_UNNUMBERED:
        raise SetupError(
            f"{table.table} holds more than {MAX_UNNUMBERED} events without numbers, which would "
            "have to be copied while its writers wait",
            "delete those that another relay has published already",
            code="install-conflict",
        )
    found = session.rows(statements.get("install", "without_order"))
    if found:
        raise SetupError(
            f"{table.table} holds several events of {found[0][0]!r}, and nothing tells their order",
            "delete those that another relay has published already, or name a column that rises "
            "from event to event: `columns: {id: …}`",
            code="install-conflict",
        )
