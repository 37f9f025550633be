"""The port through which `bridge verify` reads a journal."""

from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple, Protocol

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import GapsPosition, Position
from bridge.core.model.rows import persistence_id_bytes
from bridge.journals.shared.verify.digests import RowContent

__all__ = [
    "Numbers",
    "RowState",
    "SourceEvent",
    "SourceRow",
    "VerifySource",
    "source_event",
    "state_by_id",
    "text_of",
]


Numbers = tuple[bytes, int, int]
"""A range of one entity's events: persistence id, first and last sequence number."""


class RowState(IntEnum):
    """Whether the cursor says that a row must be in Kafka. Lower values are stronger statements.

    `PURGED`: published, but at an unknown time, possibly after the cursor was read. In a table
    without sequence numbers, a row gets its number from its outbox copy. `NOT_COPIED`: no copy ever
    had the row's identity. `UNIDENTIFIED`: it is unknown which copy was the row's.
    """

    EXPECTED = 0
    PENDING = 1
    BEFORE_START = 2
    PURGED = 3
    NOT_COPIED = 4
    UNIDENTIFIED = 5


def state_by_id(id_: int, position: Position | None, origin: Position | None) -> RowState:
    """Return a row's state in a journal that is read by id, from the cursor's position and
    origin.
    """
    if isinstance(origin, GapsPosition) and origin.took(id_):
        return RowState.BEFORE_START
    taken = isinstance(position, GapsPosition) and position.took(id_)
    return RowState.EXPECTED if taken else RowState.PENDING


class SourceRow(NamedTuple):
    """One committed event of the journal.

    Attributes:
        persistence_id: UTF-8, as in record keys.
        tags: in any order, possibly repeated.
        state: a value of :class:`RowState`.
        gone: the application has deleted the row, and only the outbox copy is left.
    """

    persistence_id: bytes
    sequence_nr: int
    tags: tuple[str, ...]
    state: int
    gone: bool


class SourceEvent(SourceRow):
    """A row with its content.

    Attributes:
        content: None if it was not requested, or could not be read.
        tags_known: False if the tags could not be read, so that the event may be in any topic.
        event_id: in place of a sequence number, if the relay numbers the events of a log.
        digest: with `event_id`, the key under which `bridge_before` would list the row.
        rising_id: with `event_id`, the row's `columns.id`.
    """

    content: RowContent | None = None
    event_id: str | None = None
    digest: str | None = None
    rising_id: int | None = None
    tags_known = True


def source_event(
    key: tuple[str, int],
    tags: tuple[str, ...] | None,
    state: int,
    content: RowContent | None,
    *,
    gone: bool = False,
) -> SourceEvent:
    """Return an event; `tags` is None if they could not be read."""
    pid = persistence_id_bytes(key[0])
    event = tuple.__new__(SourceEvent, (pid, key[1], tags or (), state, gone))
    event.content, event.tags_known = content, tags is not None
    return event


class VerifySource(Protocol):
    """One consistent snapshot of a journal, taken when the source is opened.

    The cursor that it is opened with decides the state of each row. It shares no query with the
    reader, so that a fault there cannot hide itself. All methods stream rows in any order and in
    bounded memory, and raise errors of :mod:`bridge.errors`.

    If it is opened with `max_payload_bytes`, rows with a payload up to that size have content.
    """

    @property
    def has_outbox(self) -> bool:
        """Whether the relay publishes copies of the rows."""

    def rows(self) -> Iterator[SourceEvent]:
        """Yield every event."""

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        """Yield the events that were `PENDING` at an earlier cursor, by an index if possible."""

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        """Yield every event of the entities, by the journal's primary key."""

    def entities(self) -> Iterator[bytes]:
        """Yield every persistence id that has events, possibly repeated."""

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        """Yield the sequence number below which the application has deleted each entity's events.

        Entities for which that is unknown are left out.
        """

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:
        """Yield the entities' published events whose outbox copies were purged.

        Args:
            with_rows: include events that the application's table still has.
        """

    def close(self) -> None:
        """Release the snapshot."""


def text_of(persistence_id: bytes) -> str | None:
    """Decode a record key; None if it is not UTF-8, and so cannot be in any journal."""
    try:
        return persistence_id.decode()
    except UnicodeDecodeError:
        return None
