"""`append` for Cassandra, with the same arguments and errors as for SQL databases.

It cannot join a transaction of the application. Each append is one atomic conditional batch in the
entity's partition.
"""

import uuid
from collections.abc import Callable, Sequence
from contextlib import suppress

from cassandra import ConsistencyLevel, RequestValidationException
from cassandra.cluster import EXEC_PROFILE_DEFAULT, Session
from cassandra.query import BatchStatement, BatchType, BoundStatement

from bridge import span_hooks
from bridge.clock import wall_clock_ms
from bridge.errors import ConfigError, SetupError, UnavailableError
from bridge.writer.cassandra.driver import DRIVER_ERRORS, bound
from bridge.writer.cassandra.index import HOUR_MS, slot_of
from bridge.writer.encoding import EventFields, check_append, encode_events
from bridge.writer.errors import SequenceConflictError
from bridge.writer.events import Event

__all__ = ["append"]

_CLAIM = "UPDATE {0} SET last_sequence_nr = ? WHERE persistence_id = ? IF last_sequence_nr = ?"
_INSERT = (
    "INSERT INTO {0} (persistence_id, sequence_nr, append_id, event_type, content_type, payload, "
    "tags, metadata, timestamp_ms) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)"
)
_INDEX = (
    "INSERT INTO {0}_by_time (hour, slot, appended_ms, persistence_id, sequence_nr) "
    "VALUES (?, ?, ?, ?, ?)"
)
_HEAD = "SELECT DISTINCT last_sequence_nr FROM {0} WHERE persistence_id = ?"
_MINE = "SELECT append_id FROM {0} WHERE persistence_id = ? AND sequence_nr = ?"


def append(
    target: Session,
    persistence_id: str | int | uuid.UUID,
    events: Sequence[Event],
    *,
    expected_sequence_nr: int | None,
    schema: str | None = None,
    now_ms: Callable[[], int] = wall_clock_ms,
) -> int:
    """Append events to one entity; see :func:`bridge.writer.append` for the common arguments.

    Args:
        target: a driver session, on any keyspace.
        schema: the journal's keyspace; None uses the session's.

    Returns:
        The entity's new last sequence number.

    Raises:
        InvalidEventError, SequenceConflictError: as for SQL databases.
        ConfigError: no keyspace is given.
        SetupError: the table is missing or not writable, or the append is too large.
        UnavailableError: the outcome is unknown. Retry with the same `expected_sequence_nr`: if the
            events were stored, that raises a conflict.
    """
    persistence_id = check_append(persistence_id, expected_sequence_nr, len(events))
    encoded = encode_events(persistence_id, events, now_ms)
    if schema is None and target.keyspace is None:
        raise ConfigError("append got a session without a keyspace", "name the keyspace")
    table = _Table(target, f"{schema or target.keyspace}.bridge_events")
    try:
        with span_hooks.append(persistence_id, encoded):
            expected = expected_sequence_nr
            if expected is None or not encoded:
                head = table.head(persistence_id)
                expected = head if expected is None else expected
                if head != expected:
                    raise SequenceConflictError(persistence_id, expected=expected, found=head)
            if encoded:
                table.store(persistence_id, encoded, expected)
                table.index(persistence_id, expected + len(encoded), now_ms())
            return expected + len(encoded)
    except RequestValidationException as e:
        raise SetupError(
            f"append to {persistence_id!r}: Cassandra refuses it: {e}",
            "run `bridge init`, or correct keyspace and permissions; if too large, append less",
            code="journal-unfit",
        ) from e
    except DRIVER_ERRORS as e:
        raise UnavailableError(
            f"append to {persistence_id!r}: the outcome in Cassandra is unknown: {e}",
            "append again with the same expected_sequence_nr: a conflict means that it was stored",
            code="database-unavailable",
        ) from e


class _Table:
    def __init__(self, session: Session, name: str) -> None:
        self._session = session
        self._name = name
        profile = session.get_execution_profile(EXEC_PROFILE_DEFAULT)
        everywhere = profile.serial_consistency_level == ConsistencyLevel.SERIAL
        self._serial = ConsistencyLevel.SERIAL if everywhere else ConsistencyLevel.LOCAL_SERIAL
        # The session's own level defaults to ONE, at which relays might not see the write.
        self._quorum = ConsistencyLevel.QUORUM if everywhere else ConsistencyLevel.LOCAL_QUORUM

    def head(self, persistence_id: str) -> int:
        """Return the last sequence number, including that of an append in progress."""
        found = self._session.execute(self._bound(_HEAD, (persistence_id,), self._serial)).one()
        return found[0] or 0 if found else 0

    def store(self, persistence_id: str, encoded: Sequence[EventFields], expected: int) -> None:
        """Store events after the expected sequence number.

        Raises:
            SequenceConflictError: `expected` is not the last sequence number.
        """
        append_id = uuid.uuid4()
        batch = self._batch(persistence_id, encoded, expected, append_id)
        try:
            if self._session.execute(batch).was_applied:
                return
        except DRIVER_ERRORS:
            # It may have been stored. A serial read completes or aborts a write in progress.
            if self.head(persistence_id) == expected:
                raise
        # The conflict may be with this very append, which the driver resends if a connection
        # breaks.
        if not self._is_mine(persistence_id, expected + 1, append_id):
            found = self.head(persistence_id)
            raise SequenceConflictError(persistence_id, expected=expected, found=found)

    def index(self, persistence_id: str, last: int, now_ms: int) -> None:
        """Index the append, best effort: without the entry, relays still find it, but later."""
        where = (now_ms // HOUR_MS, slot_of(persistence_id), now_ms, persistence_id)
        # The last sequence number is enough, because a relay reads all events before it.
        with suppress(*DRIVER_ERRORS):
            self._session.execute(self._bound(_INDEX, (*where, last), self._quorum))

    def _batch(
        self,
        persistence_id: str,
        encoded: Sequence[EventFields],
        expected: int,
        append_id: uuid.UUID,
    ) -> BatchStatement:
        batch = BatchStatement(
            BatchType.UNLOGGED,
            consistency_level=self._quorum,
            serial_consistency_level=self._serial,
        )
        batch.add(self._bound(_CLAIM, (expected + len(encoded), persistence_id, expected or None)))
        for number, event in enumerate(encoded, expected + 1):
            key = (persistence_id, number, append_id)
            body = (event["event_type"], event["content_type"], event["payload"])
            rest = (event["tags"], event["metadata"], event["timestamp_ms"])
            batch.add(self._bound(_INSERT, (*key, *body, *rest)))
        return batch

    def _is_mine(self, persistence_id: str, number: int, append_id: uuid.UUID) -> bool:
        statement = self._bound(_MINE, (persistence_id, number), self._serial)
        found = self._session.execute(statement).one()
        return found is not None and found[0] == append_id

    def _bound(
        self, text: str, values: Sequence[object], level: int | None = None
    ) -> BoundStatement:
        return bound(self._session, text.format(self._name), values, level)
