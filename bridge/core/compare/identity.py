"""Decide whether a record is the event of a row with the same key (decision 150).

Two things can happen to a published row. A migration or a redaction can rewrite its payload, and it
is still the same event. Or it can vanish, by `TRUNCATE … RESTART IDENTITY` or a restore, and a new
event gets its id. Either way the row has the record's id and another payload. Only an id that is
never used again, or the time column, shows which of the two has happened.
"""

from enum import Enum, auto
from typing import Final, NamedTuple

from bridge.core.compare.answer import Answer
from bridge.core.compare.order import CLOSE_MS

__all__ = ["ROUNDING_MS", "IdKind", "RecordFacts", "RowFacts", "is_rewritten", "is_same_event"]

ROUNDING_MS: Final = 1
"""A query and a log may round the same time differently."""

_DAY_MS: Final = 86_400_000


class IdKind(Enum):
    """How a new event can get the id of an earlier one."""

    SEQUENCE_NUMBER = auto()
    """After a restore."""
    COUNTER = auto()
    """After a restore, or when the table's ids restart. Any id that is no UUID counts as one."""
    UUID = auto()
    """Only if the application writes the event again."""


class RowFacts(NamedTuple):
    """The evidence that a row gives. A field is None if it is unknown, or is to be ignored.

    Attributes:
        id: the sequence number, or the digest of the event id.
        payload, event_type: digests.
        shift_ms: a record from before `columns.timezone` was set has a time so much later.
    """

    id_kind: IdKind
    id: int | None
    payload: int | None = None
    event_type: int | None = None
    time_ms: int | None = None
    shift_ms: int = 0


class RecordFacts(NamedTuple):
    """The evidence that a record gives; see `RowFacts`.

    Attributes:
        sent_ms: its Kafka timestamp, if another producer wrote it and so it lacks the event's time.
    """

    id: int | None
    payload: int | None = None
    event_type: int | None = None
    time_ms: int | None = None
    sent_ms: int | None = None


class _RowTime(Enum):
    """A row's time, compared with the time in a record."""

    EQUAL = auto()
    EARLIER = auto()
    LATER = auto()
    UNKNOWN = auto()


def is_same_event(row: RowFacts, record: RecordFacts) -> Answer:
    """Return whether the record is the row's event, whatever has happened to the payload since."""
    if row.id is None or record.id is None:
        return _without_id(row, record)
    if row.id != record.id:
        return Answer.NO

    row_time = _row_time(row, record)
    if row_time is _RowTime.EQUAL:
        is_unlike = is_rewritten(row, record) and _differ(row.event_type, record.event_type)
        return Answer.UNKNOWN if is_unlike else Answer.YES
    if row.id_kind is IdKind.SEQUENCE_NUMBER and row_time is not _RowTime.UNKNOWN:
        return Answer.NO  # an event store never updates a time
    if row_time is _RowTime.LATER:
        return _with_later_time(row, record)

    if row.id_kind is IdKind.UUID or _has_same_content(row, record):
        return Answer.YES
    return Answer.YES if _existed_when_sent(row, record) else Answer.UNKNOWN


def is_rewritten(row: RowFacts, record: RecordFacts) -> bool:
    """Return whether the payloads are known to differ."""
    return _differ(row.payload, record.payload)


def _without_id(row: RowFacts, record: RecordFacts) -> Answer:
    """An application may write equal events for one key, so content alone proves nothing."""
    row_time = _row_time(row, record)
    if row_time in (_RowTime.EARLIER, _RowTime.LATER):
        return Answer.NO
    is_equal = _has_same_content(row, record) and row_time is _RowTime.EQUAL
    return Answer.YES if is_equal else Answer.UNKNOWN


def _has_same_content(row: RowFacts, record: RecordFacts) -> bool:
    """The type counts too: events of different types may well have the same payload, such as {}."""
    return not is_rewritten(row, record) and not _differ(row.event_type, record.event_type)


def _with_later_time(row: RowFacts, record: RecordFacts) -> Answer:
    """The row is a new one, or its time column follows updates, as `ON UPDATE` makes it do.

    Two signs of a new row settle that: an id that can be used again, and another payload.
    """
    is_reusable, has_other_payload = row.id_kind is not IdKind.UUID, is_rewritten(row, record)
    if is_reusable and has_other_payload:
        return Answer.NO
    return Answer.UNKNOWN if is_reusable or has_other_payload else Answer.YES


def _row_time(row: RowFacts, record: RecordFacts) -> _RowTime:
    if row.time_ms is None or record.time_ms is None:
        return _RowTime.UNKNOWN
    ahead_ms = row.time_ms - record.time_ms
    if min(abs(ahead_ms), abs(ahead_ms + row.shift_ms)) > ROUNDING_MS:
        return _RowTime.LATER if ahead_ms > 0 else _RowTime.EARLIER
    # A new row easily has the same date as an old one, and NULL is read as 0.
    is_bare_date = row.time_ms % _DAY_MS == 0
    return _RowTime.UNKNOWN if is_bare_date else _RowTime.EQUAL


def _existed_when_sent(row: RowFacts, record: RecordFacts) -> bool:
    """Return whether the row held its id by then, so that no other row can have had it."""
    if not row.time_ms or record.sent_ms is None:
        return False
    return row.time_ms <= record.sent_ms + CLOSE_MS


def _differ(own: int | None, others: int | None) -> bool:
    return own is not None and others is not None and own != others
