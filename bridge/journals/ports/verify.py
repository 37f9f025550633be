"""The journal's side of the comparison."""

from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import NamedTuple, Protocol

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import GapsPosition, Position
from bridge.journals.shared.verify_digests import RowContent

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
"""Events of one entity: persistence id, first and last number."""


class RowState(IntEnum):
    """Whether a row's records must be there, going by the cursor; the stronger claim is lower.

    `PURGED`: published, but the journal does not say when; it may have been after the cursor.

    A row of a table without sequence numbers has a number only through its copy. `NOT_COPIED`: no
    copy ever had the row's identity. `UNIDENTIFIED`: it is unknown which copy was the row's.
    """

    EXPECTED = 0
    PENDING = 1
    BEFORE_START = 2
    PURGED = 3
    NOT_COPIED = 4
    UNIDENTIFIED = 5


def state_by_id(id_: int, position: Position | None, origin: Position | None) -> RowState:
    """State of a row in a journal that is read by its ids, going by position and origin."""
    if isinstance(origin, GapsPosition) and origin.took(id_):
        return RowState.BEFORE_START
    taken = isinstance(position, GapsPosition) and position.took(id_)
    return RowState.EXPECTED if taken else RowState.PENDING


class SourceRow(NamedTuple):
    """One committed event of the journal.

    Attributes:
        persistence_id: UTF-8, as in record keys.
        tags: tags in any order, possibly repeated.
        state: a value of :class:`RowState`.
        gone: True when the owner has deleted the row and only bridge's copy of it is left.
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
    """

    content: RowContent | None = None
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
    pid = key[0].encode("utf-8", "surrogatepass")
    event = tuple.__new__(SourceEvent, (pid, key[1], tags or (), state, gone))
    event.content, event.tags_known = content, tags is not None
    return event


class VerifySource(Protocol):
    """A journal as one consistent snapshot shows it, taken when the source is opened.

    It is opened with a cursor, which decides the state of each row. All queries are its own, none
    is the relay's. Rows come in any order and in bounded memory, whichever method gives them.
    Methods raise errors of :mod:`bridge.errors`.

    If it is opened with `max_payload_bytes`, rows with a payload up to that size have content.
    """

    @property
    def has_outbox(self) -> bool:
        """Whether the relay publishes copies of the rows."""

    def rows(self) -> Iterator[SourceEvent]:
        """Every event."""

    def rows_since(self, earlier: Cursor | None) -> Iterator[SourceEvent]:
        """The events whose state was `PENDING` by an earlier cursor; by an index, where it can."""

    def rows_of(self, entities: Sequence[bytes]) -> Iterator[SourceEvent]:
        """Every event of some entities, by the journal's primary key."""

    def entities(self) -> Iterator[bytes]:
        """Every persistence id that has events, possibly repeated."""

    def kept_from(self, entities: Sequence[bytes]) -> Iterator[tuple[bytes, int]]:
        """For each of some entities the number below which its owner has deleted events.

        Entities of which nothing is known are left out.
        """

    def purged(self, entities: Sequence[bytes], *, with_rows: bool) -> Iterator[Numbers]:
        """Events of some entities that were published, and whose copies in the outbox were purged.

        Args:
            with_rows: also those whose rows their owner has not deleted.
        """

    def close(self) -> None:
        """Release the snapshot."""


def text_of(persistence_id: bytes) -> str | None:
    """The id as a journal holds it; None for a record key that is no text, so in no journal."""
    try:
        return persistence_id.decode()
    except UnicodeDecodeError:
        return None
