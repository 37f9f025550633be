"""The base class and the tag parser of the verify sources. No reader uses them."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from functools import lru_cache

from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.model.rows import UnreadableRow
from bridge.journals.ports.verify import RowState, text_of
from bridge.journals.shared.messages import wrong_ordering
from bridge.journals.shared.rows.mapper import RowMapper
from bridge.journals.shared.rows.raw import RawFields
from bridge.layouts import Layout

__all__ = [
    "SqlSource",
    "position_and_origin",
    "state_in_backfill",
    "tag_reader",
    "texts_of",
    "valid_tags",
]


TagReader = Callable[[str | None], tuple[str, ...] | None]

_MAX_CACHED = 10_000
_MAX_CACHED_LENGTH = 1_000


class SqlSource(ABC):
    """Keeps the cursor that decides the rows' states.

    Args:
        cursor: the committed cursor; None if the relay has never committed.

    Raises:
        OperatorError: the cursor was written with another ordering.
    """

    def __init__(
        self, display_name: str, layout: Layout, cursor: Cursor | None, *, has_outbox: bool
    ) -> None:
        self.has_outbox = has_outbox
        self._display_name = display_name
        self._read_tags = tag_reader(layout)
        self._cursor = cursor
        for position in (cursor.position, cursor.origin) if cursor else ():
            if not self._accepts(position):
                raise wrong_ordering(display_name, position)

    @abstractmethod
    def _accepts(self, position: Position, /) -> bool:
        """Return whether the journal's ordering can have this kind of position."""


def position_and_origin(cursor: Cursor | None) -> tuple[Position | None, Position | None]:
    """Return where a cursor is, and where it started."""
    return (cursor.position, cursor.origin) if cursor else (None, None)


def state_in_backfill(position: Position | None, key: tuple[str, int], time: int) -> int:
    """Return the state of a backfill row, at a position that has not finished the backfill."""
    if not isinstance(position, BackfillPosition) or position.after is None:
        return RowState.PENDING
    sort_key = key if position.by_entity else (time, *key)
    # The databases sort ids by their UTF-8 bytes, which gives Python's order of code points.
    return RowState.EXPECTED if sort_key <= position.after else RowState.PENDING


def texts_of(entities: Sequence[bytes]) -> list[str]:
    """Decode record keys, leaving out those that cannot be in any journal."""
    return [text for entity in entities if (text := text_of(entity)) is not None]


def tag_reader(layout: Layout) -> TagReader:
    """Return the parser for a journal's tags; it gives None for tags that cannot be read."""
    make = RowMapper(layout)

    def parse(text: str | None) -> tuple[str, ...] | None:
        row = make(RawFields("", 0, tags=text, timestamp_ms=0), None)
        return None if isinstance(row, UnreadableRow) else valid_tags(row.tags)

    cached = lru_cache(_MAX_CACHED)(parse)
    return lambda text: parse(text) if text and len(text) > _MAX_CACHED_LENGTH else cached(text)


def valid_tags(tags: tuple[str, ...]) -> tuple[str, ...] | None:
    """Return the tags; None if one of them is not Unicode, so that it has no topic name."""
    try:
        "".join(tags).encode()
    except UnicodeEncodeError:
        return None
    return tags
