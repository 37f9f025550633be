"""Helpers for the Cassandra driver, shared by writers and readers."""

from collections.abc import Mapping, Sequence
from weakref import WeakKeyDictionary

from cassandra import DriverException
from cassandra.cluster import NoHostAvailable, Session
from cassandra.connection import ConnectionException
from cassandra.protocol import ErrorMessage
from cassandra.query import BoundStatement, PreparedStatement

__all__ = ["DRIVER_ERRORS", "bound"]

DRIVER_ERRORS = (DriverException, NoHostAvailable, ConnectionException, ErrorMessage)
"""The exceptions that a request can raise; they have no common base class."""

_prepared: WeakKeyDictionary[Session, dict[str, PreparedStatement]] = WeakKeyDictionary()


def bound(
    session: Session,
    text: str,
    values: Sequence[object] | Mapping[str, object] = (),
    consistency: int | None = None,
) -> BoundStatement:
    """Bind values to a statement, which is prepared once per session to save a round trip.

    Args:
        consistency: None uses the session's level.
    """
    known = _prepared.setdefault(session, {})
    if text not in known:
        statement = session.prepare(text)
        statement.is_idempotent = text.startswith("SELECT")
        known[text] = statement
    return BoundStatement(known[text], consistency_level=consistency).bind(values)
