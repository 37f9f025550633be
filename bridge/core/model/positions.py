"""Positions in a journal, one type for each ordering.

On every type, ``after_row(place)`` returns the position just after the row with that sort key.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import TypeGuard

from bridge.core.model.discovery_stats import DiscoverySample, DiscoveryStats
from bridge.core.model.gtids import GtidState
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.plurals import count_of

__all__ = [
    "MAX_RETIRED",
    "BackfillPosition",
    "BinlogPosition",
    "GapsPosition",
    "Position",
    "SequencePosition",
    "SortKey",
    "WalPosition",
    "WatermarkPosition",
    "WindowPosition",
    "all_gaps",
    "has_passed",
    "progress_key",
]

SortKey = tuple[int | str, ...]
"""The sort key of a row within its window or the backfill; `JournalRow.place`."""

_SHOWN_XIDS = 3
"""Open transactions to list when a position is printed; there can be thousands."""

MAX_RETIRED = 1_000
"""Most ranges of expired ids to keep. The newest are kept, and queried again periodically."""


@dataclass(frozen=True, slots=True)
class BackfillPosition:
    """A position in the backfill: the rows from before the installation, without a commit order.

    Attributes:
        by_entity: False: ordered by (event time, persistence id, sequence number). True: entity by
            entity, chosen when event times go backwards within an entity. The choice is kept until
            the backfill ends, because a page must be resumed in the same order.
        after: the sort key of the last row read; None at the start.
    """

    by_entity: bool
    after: SortKey | None = None

    def after_row(self, place: SortKey) -> BackfillPosition:
        """Return the position after the row with this sort key."""
        return replace(self, after=place)

    def __str__(self) -> str:
        order = "by entity" if self.by_entity else "by time"
        return f"backfill {order}, {_format_after(self.after) or 'at its beginning'}"


@dataclass(frozen=True, slots=True)
class WindowPosition:
    """A position between two PostgreSQL snapshots.

    Attributes:
        old: everything visible in this snapshot has been read.
        new: the end of the current window; None between windows.
        after: the sort key of the last row read in the current window; None at its start.
    """

    old: PgSnapshot
    new: PgSnapshot | None = None
    after: SortKey | None = None

    def __post_init__(self) -> None:
        """Check that the window does not run backwards."""
        if self.new is None and self.after is not None:
            raise ValueError("a position inside a window needs the window's end")
        if self.new is not None and not self.new.follows(self.old):
            raise ValueError(f"snapshot {self.new} does not follow {self.old}")

    def after_row(self, place: SortKey) -> WindowPosition:
        """Return the position after the row with this sort key in the current window."""
        return replace(self, after=place)

    def __str__(self) -> str:
        if self.new is None:
            return f"snapshot {_short(self.old)}"
        window = f"window {_short(self.old)} to {_short(self.new)}"
        return f"{window}, {_format_after(self.after) or 'at its beginning'}"


@dataclass(frozen=True, slots=True)
class SequencePosition:
    """The position after a row id, in a journal whose insertion order is its commit order."""

    after: int

    def after_row(self, place: SortKey) -> SequencePosition:
        """Return the position after the row whose sort key is ``(id,)``."""
        return SequencePosition(int(place[0]))

    def __str__(self) -> str:
        return f"after id {self.after}"


@dataclass(frozen=True, slots=True)
class GapsPosition:
    """A position in a journal whose ids increase with each insert but are committed in any order.

    Attributes:
        highest: the highest id read; 0 at the start.
        missing: lower ids that were absent when queried, and may still be committed.
        retired: lower ids that expired recently: no open transaction can commit them.
        page_end: the end of the current page. It is never stored, because a resumed page may
            differ: rows committed meanwhile may sort before the rest of it.
    """

    highest: int
    missing: IdRanges = NO_IDS
    retired: IdRanges = NO_IDS
    page_end: GapsPosition | None = None

    def after_row(self, place: SortKey) -> GapsPosition:
        """Return the position after the row whose sort key starts with its id."""
        id_, end = int(place[0]), self.page_end
        if end is None:
            return self.after_ids([id_])
        return GapsPosition(
            max(self.highest, id_),
            end.missing.up_to(id_) | self.missing.above(id_),
            end.retired.up_to(id_) | self.retired.above(id_),
        )

    def after_ids(self, ids: Sequence[int]) -> GapsPosition:
        """Return the position after the sorted `ids`, which were all visible ids up to the last."""
        if not ids:
            return self
        taken, highest = IdRanges.of(ids), max(self.highest, ids[-1])
        below = self.missing | IdRanges.between(self.highest + 1, highest)
        return GapsPosition(highest, below - taken, self.retired - taken)

    def without(self, gone: IdRanges) -> GapsPosition:
        """Return the position with the ids in `gone` moved from missing to expired."""
        if not gone:
            return self
        newest = (self.retired | gone).ranges[-MAX_RETIRED:]
        return GapsPosition(self.highest, self.missing - gone, IdRanges(newest))

    def took(self, id_: int) -> bool:
        """Return whether the row with this id has been read, if it exists."""
        return id_ <= self.highest and id_ not in self.missing and id_ not in self.retired

    def joined(self, other: GapsPosition) -> GapsPosition:
        """Return the position after the rows that either of two readers has read (union)."""
        highest = max(self.highest, other.highest)
        left, right = self.left_out(highest), other.left_out(highest)
        retired = (self.retired | other.retired) & left & right
        return GapsPosition(highest, (left & right) - retired, retired)

    def shared(self, other: GapsPosition) -> GapsPosition:
        """Return the position after the rows that both of two readers have read (intersection)."""
        highest = min(self.highest, other.highest)
        retired = (self.retired & other.retired).up_to(highest)
        left_out = self.left_out(self.highest) | other.left_out(other.highest)
        return GapsPosition(highest, left_out.up_to(highest) - retired, retired)

    def left_out(self, up_to: int) -> IdRanges:
        """Return all unread ids up to `up_to`, which must not be below `highest`."""
        return self.missing | self.retired | IdRanges.between(self.highest + 1, up_to)

    def __str__(self) -> str:
        if not self.missing:
            return f"after id {self.highest}"
        first = self.missing.ranges[0][0]
        ids = count_of(self.missing.size, "id")
        return f"after id {self.highest}, {ids} from {first} on missing"


@dataclass(frozen=True, slots=True, order=True)
class WalPosition:
    """A position in PostgreSQL's write-ahead log. Earlier positions compare less.

    Attributes:
        lsn: everything committed before this LSN has been read.
        rows: the number of rows read of the transaction that committed at this LSN.
        last_number: see `bridge.core.model.numbering`; 0 if events have their own numbers.
    """

    lsn: int
    rows: int = 0
    last_number: int = field(default=0, compare=False)

    def after_row(self, place: SortKey) -> WalPosition:
        """Return the position after the row whose sort key is (commit LSN, row number)."""
        return WalPosition(*map(int, place))

    def took(self, place: SortKey) -> bool:
        """Return whether the row with this sort key has been read."""
        return self.after_row(place) <= self

    def __str__(self) -> str:
        into = f", after {count_of(self.rows, 'row')} of the transaction there" if self.rows else ""
        return f"WAL {self.lsn >> 32:X}/{self.lsn & 0xFFFFFFFF:X}{into}"


@dataclass(frozen=True, slots=True)
class BinlogPosition:
    """A position in the binary log of MySQL or MariaDB.

    Attributes:
        taken: the transactions that have been read completely.
        rows: the number of rows read of the next transaction.
        last_number: see `bridge.core.model.numbering`; 0 if events have their own numbers.
    """

    taken: GtidState
    rows: int = 0
    last_number: int = field(default=0, compare=False)

    def after_row(self, place: SortKey) -> BinlogPosition:
        """Return the position after the row whose sort key is (preceding GTIDs, row number)."""
        return BinlogPosition(GtidState.parse(str(place[0])), *map(int, place[1:]))

    def took(self, place: SortKey) -> bool:
        """Return whether the row with this sort key has been read."""
        return progress_key(self.after_row(place)) <= progress_key(self)

    def __str__(self) -> str:
        into = f", and {count_of(self.rows, 'row')} of the next one" if self.rows else ""
        return f"binary log, after transaction {str(self.taken) or 'none'}{into}"


@dataclass(frozen=True, slots=True)
class WatermarkPosition:
    """The scan progress in an unordered store.

    The published heads, not this position, record which events are published. Scanning again costs
    time but duplicates nothing.

    Attributes:
        after: the last key scanned in the time index, (ms, persistence id, sequence number); None
            at the start, or without such an index.
        swept: the store's paging token for the sweep over all entities; empty between sweeps.
        feed: the resume token of the change feed; empty while no feed is followed.
        tally: discovery statistics up to this position.
        finds: a sample for each row of the current page; never stored.
        has_baseline: the heads have passed all events that were deleted before `bridge init`, so
            any further event that is deleted unpublished is a loss.
    """

    after: SortKey | None = None
    swept: str = ""
    feed: str = ""
    tally: DiscoveryStats = field(default_factory=DiscoveryStats)
    finds: Sequence[DiscoverySample] = field(default=(), compare=False, repr=False)
    has_baseline: bool = False

    @property
    def ordering(self) -> str:
        """The name of the ordering that applies from this position on."""
        return "change_stream" if self.feed else "watermark"

    def after_row(self, place: SortKey) -> WatermarkPosition:
        """Return the position with the page's samples counted up to the row with this sort key."""
        return self.counting(DiscoveryStats.of(self.finds[: int(place[0])])) if self.finds else self

    def counting(self, more: DiscoveryStats) -> WatermarkPosition:
        """Return the position with `more` added to its statistics."""
        return replace(self, tally=self.tally + more, finds=())

    def __str__(self) -> str:
        indexed = f"index {_format_after(self.after) or 'at its beginning'}"
        where = f"change stream after {self.feed}" if self.feed else indexed
        return f"{where}, sweeping after {self.swept!r}" if self.swept else where


Position = (
    BackfillPosition
    | WindowPosition
    | SequencePosition
    | GapsPosition
    | WalPosition
    | BinlogPosition
    | WatermarkPosition
)


def all_gaps(positions: list[Position]) -> TypeGuard[list[GapsPosition]]:
    """Return whether all are `GapsPosition`s, which have no total order."""
    return all(isinstance(position, GapsPosition) for position in positions)


def has_passed(position: Position, head: Position) -> bool:
    """Return whether a reader at `position` surely has read all that one at `head` has."""
    match position, head:
        case WindowPosition(old), WindowPosition(seen, None):
            return old.follows(seen)
        case GapsPosition(), GapsPosition(highest):
            unread = position.left_out(max(highest, position.highest)).up_to(highest)
            return not unread - head.left_out(highest)
        case WalPosition(), WalPosition():
            return position >= head
        case BinlogPosition(taken), BinlogPosition(logged, 0):
            return taken.covers(logged)
    return False


def progress_key(position: Position) -> tuple[int, ...]:
    """Return a sort key for positions of one journal, earliest first.

    It does not distinguish two positions inside the backfill or inside the same window.
    """
    match position:
        case BackfillPosition():
            return (0,)
        case WindowPosition(old):
            return (1, old.xmax, -len(old.xip))
        case SequencePosition(after):
            return (1, after)
        case GapsPosition(highest, missing):
            return (1, highest, -missing.size)
        case WalPosition(lsn, rows):
            return (1, lsn, rows)
        case BinlogPosition(taken, rows):
            return (1, taken.size, rows)
        case WatermarkPosition(after):
            return (0,) if after is None else (1, int(after[0]))


def _format_after(sort_key: SortKey | None) -> str:
    return "" if sort_key is None else f"after ({', '.join(map(repr, sort_key))})"


def _short(snapshot: PgSnapshot) -> str:
    """Format a snapshot with an abbreviated list of open transactions."""
    shown = sorted(snapshot.xip)[:_SHOWN_XIDS]
    more = len(snapshot.xip) - len(shown)
    open_ids = ",".join(map(str, shown)) + (f",… {more} more" if more else "")
    return f"{snapshot.xmin}:{snapshot.xmax}:{open_ids}"
