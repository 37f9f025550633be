"""`append` for MongoDB, with the same arguments and errors as for SQL databases.

An append is one document, so it is atomic with or without a transaction.
"""

from collections.abc import Callable, Sequence
from typing import Any
from uuid import UUID

from pymongo.client_session import ClientSession
from pymongo.collection import Collection
from pymongo.database import Database
from pymongo.errors import DocumentTooLarge, DuplicateKeyError, PyMongoError
from pymongo.read_concern import ReadConcern
from pymongo.read_preferences import ReadPreference
from pymongo.write_concern import WriteConcern

from bridge import span_hooks
from bridge.clock import wall_clock_ms
from bridge.core.plurals import count_of
from bridge.errors import ConfigError, UnavailableError
from bridge.writer.encoding import EventFields, check_append, encode_events
from bridge.writer.errors import InvalidEventError, SequenceConflictError
from bridge.writer.events import Event

__all__ = ["append"]

_WAIT_MS = 30_000


def append(
    target: Database[Any],
    persistence_id: str | int | UUID,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    session: ClientSession | None = None,
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Append events to one entity; see :func:`bridge.writer.append` for the common arguments.

    Args:
        target: the journal's database.
        session: a session whose transaction the events join. A conflict aborts that transaction,
            because MongoDB has no savepoints.

    Returns:
        The entity's new last sequence number.

    Raises:
        InvalidEventError, SequenceConflictError: as for SQL databases.
        ConfigError: `target` is not a database.
        UnavailableError: the outcome is unknown. Retry with the same `expected_sequence_nr`: if the
            events were stored, that raises a conflict. In a transaction the driver's own error is
            raised instead, so that `with_transaction` can decide whether to retry.
    """
    persistence_id = check_append(persistence_id, expected_sequence_nr, len(events))
    encoded = encode_events(persistence_id, events, now_ms)
    if not isinstance(target, Database):
        raise ConfigError(
            f"append got {type(target).__name__}, not a pymongo Database",
            "pass the journal's database, and a session for a transaction of your own changes",
        )
    journal = _Journal(target, persistence_id, session)
    try:
        with span_hooks.append(persistence_id, encoded):
            head = journal.head()
            expected = head if expected_sequence_nr is None else expected_sequence_nr
            if head != expected:
                raise SequenceConflictError(persistence_id, expected=expected, found=head)
            if encoded:
                journal.store(encoded, head + 1, now_ms())
            return head + len(encoded)
    except PyMongoError as e:
        if journal.in_transaction:
            raise
        raise UnavailableError(
            f"append to {persistence_id!r}: the outcome in MongoDB is unknown: {e}",
            "append again with the same expected_sequence_nr: a conflict means that it was stored",
            code="database-unavailable",
        ) from e


class _Journal:
    """One entity's documents."""

    def __init__(
        self, database: Database[Any], persistence_id: str, session: ClientSession | None
    ) -> None:
        self._pid = persistence_id
        self._session = session
        self.in_transaction = session is not None and session.in_transaction
        # A write below majority may be rolled back, and relays would never see it. In a transaction
        # the driver uses the transaction's concerns instead.
        self._documents: Collection[Any] = database.get_collection(
            "bridge_events",
            read_concern=ReadConcern("majority"),
            read_preference=ReadPreference.PRIMARY,
            write_concern=WriteConcern("majority", wtimeout=_WAIT_MS),
        )

    def head(self) -> int:
        """Return the entity's last sequence number."""
        found = self._documents.find_one(
            {"persistence_id": self._pid}, {"last": 1}, sort=[("last", -1)], session=self._session
        )
        return int(found["last"]) if found else 0

    def store(self, encoded: Sequence[EventFields], first: int, appended_ms: int) -> None:
        """Store events, numbered from `first`.

        Concurrent writers that saw the same head compute the same `_id`, so one of them fails,
        whatever other indexes exist.

        Raises:
            SequenceConflictError: another writer appended first.
        """
        document = {
            "_id": f"{self._pid}/{first}",
            "persistence_id": self._pid,
            "first": first,
            "last": first + len(encoded) - 1,
            "appended_ms": appended_ms,
            # A metadata key may not be a valid field name.
            "events": [
                {
                    **event,
                    "metadata": [
                        {"name": name, "value": value} for name, value in event["metadata"].items()
                    ],
                }
                for event in encoded
            ],
        }
        try:
            self._documents.insert_one(document, session=self._session)
        except DuplicateKeyError:
            # Not chained: the driver's message quotes the document. An aborted transaction cannot
            # query again.
            found = first - 1 if self.in_transaction else self.head()
            raise SequenceConflictError(self._pid, expected=first - 1, found=found) from None
        except DocumentTooLarge:
            events = count_of(len(encoded), "event is", "events are")
            raise InvalidEventError(
                f"append to {self._pid!r}: {events} larger than a document of MongoDB can be",
                "append fewer at once, or keep large payloads elsewhere",
                field="events",
                index=None,
            ) from None
