"""`append` for journals in MongoDB: the same call and the same errors as on SQL databases.

An append is one document: it is stored as a whole or not at all, with or without a transaction.
"""

from collections.abc import Callable, Sequence
from typing import Any

from pymongo.client_session import ClientSession
from pymongo.collection import Collection
from pymongo.database import Database
from pymongo.errors import DocumentTooLarge, DuplicateKeyError, PyMongoError
from pymongo.read_concern import ReadConcern
from pymongo.read_preferences import ReadPreference
from pymongo.write_concern import WriteConcern

from bridge.errors import ConfigError, UnavailableError
from bridge.writer.encoding import EventFields, check_append, encode_events, wall_clock_ms
from bridge.writer.errors import InvalidEventError, SequenceConflictError
from bridge.writer.events import Event

__all__ = ["append"]

_WAIT_MS = 30_000


def append(
    target: Database[Any],
    persistence_id: str,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    session: ClientSession | None = None,
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Append events to one entity; see :func:`bridge.writer.append`.

    Args:
        target: the journal's database.
        persistence_id, events, expected_sequence_nr, now_ms: as there.
        session: with a transaction of your own changes, which the events become part of. Any
            conflict ends it: MongoDB has no savepoints.

    Returns:
        The entity's last sequence number afterwards.

    Raises:
        InvalidEventError, SequenceConflictError: as there.
        ConfigError: `target` is no database.
        UnavailableError: it is not known whether the events are stored. Call it again with the same
            `expected_sequence_nr`: if they are, that is a conflict. In a transaction the driver's
            own error comes instead, by which `with_transaction` knows whether to try again.
    """
    check_append(persistence_id, expected_sequence_nr, len(events))
    encoded = encode_events(persistence_id, events, now_ms)
    if not isinstance(target, Database):
        raise ConfigError(
            f"append got {type(target).__name__}, which is no pymongo Database",
            "pass the journal's database, and a session for a transaction of your own changes",
        )
    journal = _Journal(target, persistence_id, session)
    try:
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
            f"append to {persistence_id!r}: MongoDB does not say whether it is stored: {e}",
            "append again with the same expected_sequence_nr: a conflict means that it was",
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
        # Less than a majority may be rolled back, and relays would never see it. In a transaction
        # the driver leaves these out: the transaction's own hold.
        self._documents: Collection[Any] = database.get_collection(
            "bridge_events",
            read_concern=ReadConcern("majority"),
            read_preference=ReadPreference.PRIMARY,
            write_concern=WriteConcern("majority", wtimeout=_WAIT_MS),
        )

    def head(self) -> int:
        """The entity's last number."""
        found = self._documents.find_one(
            {"persistence_id": self._pid}, {"last": 1}, sort=[("last", -1)], session=self._session
        )
        return int(found["last"]) if found else 0

    def store(self, encoded: Sequence[EventFields], first: int, appended_ms: int) -> None:
        """Store events from the number behind the head.

        Who else has seen the same head begins with the same number, and the `_id` is unique: of two
        rivals one fails, whatever indexes there are.

        Raises:
            SequenceConflictError: somebody else was faster.
        """
        document = {
            "_id": f"{self._pid}/{first}",
            "persistence_id": self._pid,
            "first": first,
            "last": first + len(encoded) - 1,
            "appended_ms": appended_ms,
            # Names of metadata may be none that a field can have.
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
            # Not chained: the driver's text quotes the document. A transaction cannot look again.
            found = first - 1 if self.in_transaction else self.head()
            raise SequenceConflictError(self._pid, expected=first - 1, found=found) from None
        except DocumentTooLarge:
            raise InvalidEventError(
                f"append to {self._pid!r}: {len(encoded)} events are larger than a document of "
                "MongoDB can be",
                "append fewer at once, or keep large payloads elsewhere",
                field="events",
                index=None,
            ) from None
