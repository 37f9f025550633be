"""Positions: places in a journal, one type per way of ordering it."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import TypeGuard

from bridge.core.model.discovery_stats import DiscoverySample, DiscoveryStats
from bridge.core.model.gtids import GtidState
from bridge.core.model.id_ranges import NO_IDS, IdRanges
from bridge.core.model.pg_snapshot import PgSnapshot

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
    "progress_key",
]

SortKey = tuple[int | str, ...]
"""Sort key of a row within its window or its history."""

_SHOWN_XIDS = 3
"""Open transactions that a position names when it is printed; there can be thousands."""

MAX_RETIRED = 1_000
"""Ranges of ids given up lately that are looked at again now and then: the newest ones."""


@dataclass(frozen=True, slots=True)
class BackfillPosition:
    """Inside the rows from before the installation, which have no commit order.

    Attributes:
        by_entity: False: ordered by (event time, persistence id, sequence number). True: entity by
            entity, chosen when event times go backwards within an entity. Chosen once, kept until
            the history is done: a page is resumed by the same order that it was cut in.
        after: place of the last row that was taken; None at the beginning.
    """

    by_entity: bool
    after: SortKey | None = None

    def behind(self, place: SortKey) -> "BackfillPosition":
        """Position behind the row at `place`."""
        return replace(self, after=place)

    def __str__(self) -> str:
        order = "by entity" if self.by_entity else "by time"
        return f"history {order}, {_behind(self.after) or 'at its beginning'}"


@dataclass(frozen=True, slots=True)
class WindowPosition:
    """Between two snapshots of a journal.

    Attributes:
        old: everything that this snapshot sees has been taken.
        new: the window in progress ends here; None between windows.
        after: place of the last row taken of the window in progress; None at its beginning.
    """

    old: PgSnapshot
    new: PgSnapshot | None = None
    after: SortKey | None = None

    def __post_init__(self) -> None:
        """A window never runs backwards in time."""
        if self.new is None and self.after is not None:
            raise ValueError("a place inside a window needs the window's end")
        if self.new is not None and not self.new.follows(self.old):
            raise ValueError(f"snapshot {self.new} does not follow {self.old}")

    def behind(self, place: SortKey) -> "WindowPosition":
        """Position behind the row at `place` of the window in progress."""
        return replace(self, after=place)

    def __str__(self) -> str:
        if self.new is None:
            return f"snapshot {_short(self.old)}"
        window = f"window {_short(self.old)} to {_short(self.new)}"
        return f"{window}, {_behind(self.after) or 'at its beginning'}"


@dataclass(frozen=True, slots=True)
class SequencePosition:
    """Behind the row with this number in a journal whose insertion order is its commit order."""

    after: int

    def behind(self, place: SortKey) -> "SequencePosition":
        """Position behind the row at `place`, a tuple of its number."""
        return SequencePosition(int(place[0]))

    def __str__(self) -> str:
        return f"behind number {self.after}"


@dataclass(frozen=True, slots=True)
class GapsPosition:
    """In a journal whose ids rise with each insert, and become visible in any order.

    Attributes:
        highest: the highest id that was taken; 0 at the beginning.
        missing: ids below it that were not there when they were looked for, and may still come.
        retired: ids below it, given up lately: no transaction is left that could commit them.
        page_end: end of the page in progress; never stored, for a page need not be resumed as it
            was cut: what became visible meanwhile may come before the rest of it.
    """

    highest: int
    missing: IdRanges = NO_IDS
    retired: IdRanges = NO_IDS
    page_end: "GapsPosition | None" = None

    def behind(self, place: SortKey) -> "GapsPosition":
        """Position behind the row at `place`, which begins with its id."""
        id_, end = int(place[0]), self.page_end
        if end is None:
            return self.having_taken([id_])
        return GapsPosition(
            max(self.highest, id_),
            end.missing.up_to(id_) | self.missing.above(id_),
            end.retired.up_to(id_) | self.retired.above(id_),
        )

    def having_taken(self, ids: Sequence[int]) -> "GapsPosition":
        """Position behind rows that were all there was up to the last of them, in rising order."""
        if not ids:
            return self
        taken, highest = IdRanges.of(ids), max(self.highest, ids[-1])
        below = self.missing | IdRanges.between(self.highest + 1, highest)
        return GapsPosition(highest, below - taken, self.retired - taken)

    def without(self, gone: IdRanges) -> "GapsPosition":
        """The same place, with ids given up that can no longer appear."""
        if not gone:
            return self
        newest = (self.retired | gone).ranges[-MAX_RETIRED:]
        return GapsPosition(self.highest, self.missing - gone, IdRanges(newest))

    def took(self, id_: int) -> bool:
        """Whether the row with this id was taken, if it was there."""
        return id_ <= self.highest and id_ not in self.missing and id_ not in self.retired

    def joined(self, other: "GapsPosition") -> "GapsPosition":
        """The place behind all that was taken by either of two readers."""
        highest = max(self.highest, other.highest)
        left, right = self.left_out(highest), other.left_out(highest)
        retired = (self.retired | other.retired) & left & right
        return GapsPosition(highest, (left & right) - retired, retired)

    def shared(self, other: "GapsPosition") -> "GapsPosition":
        """The place behind all that was taken by both of two readers."""
        highest = min(self.highest, other.highest)
        retired = (self.retired & other.retired).up_to(highest)
        left_out = self.left_out(self.highest) | other.left_out(other.highest)
        return GapsPosition(highest, left_out.up_to(highest) - retired, retired)

    def left_out(self, up_to: int) -> IdRanges:
        """All ids up to one that is not below the highest that were not taken."""
        return self.missing | self.retired | IdRanges.between(self.highest + 1, up_to)

    def __str__(self) -> str:
        if not self.missing:
            return f"behind id {self.highest}"
        first = self.missing.ranges[0][0]
        return f"behind id {self.highest}, {self.missing.size} ids from {first} on missing"


@dataclass(frozen=True, slots=True, order=True)
class WalPosition:
    """In a journal that is read from its server's write-ahead log, which has the order of commits.

    What is further behind is less.

    Attributes:
        lsn: all that was committed before this place of the log has been taken.
        rows: so many rows of the transaction that was committed at this very place, too.
    """

    lsn: int
    rows: int = 0

    def behind(self, place: SortKey) -> "WalPosition":
        """Position behind the row at `place`: where it was committed, and its number there."""
        return WalPosition(int(place[0]), int(place[1]))

    def took(self, place: SortKey) -> bool:
        """Whether the row at `place` was taken."""
        return self.behind(place) <= self

    def __str__(self) -> str:
        into = f", behind {self.rows} rows of the transaction there" if self.rows else ""
        return f"WAL {self.lsn >> 32:X}/{self.lsn & 0xFFFFFFFF:X}{into}"


@dataclass(frozen=True, slots=True)
class BinlogPosition:
    """In a journal that is read from its server's binary log, which has the order of commits.

    Attributes:
        taken: all that these transactions committed has been taken.
        rows: so many rows of the next transaction in the log, too.
    """

    taken: GtidState
    rows: int = 0

    def behind(self, place: SortKey) -> "BinlogPosition":
        """Position behind the row at `place`: the transactions before its own, its number there."""
        return BinlogPosition(GtidState.parse(str(place[0])), int(place[1]))

    def took(self, place: SortKey) -> bool:
        """Whether the row at `place` was taken."""
        return progress_key(self.behind(place)) <= progress_key(self)

    def __str__(self) -> str:
        into = f", and {self.rows} rows of the next one" if self.rows else ""
        return f"binary log, behind transaction {str(self.taken) or 'none'}{into}"


@dataclass(frozen=True, slots=True)
class WatermarkPosition:
    """In a store without an order of its own: how far it was looked through.

    What is published is not said here but by the heads of the entities: looking again costs time
    and doubles nothing.

    Attributes:
        after: the last place of the index by time that was looked at, (ms, persistence id,
            number); None: nothing, or there is no such index.
        swept: how far the sweep over all entities has come, in the store's own words; empty
            between two sweeps.
        feed: the place in the store's change feed (a resume token); empty while none is followed.
        tally: how the events up to here were found.
        finds: what is to be counted for each row of the page in progress; never stored.
    """

    after: SortKey | None = None
    swept: str = ""
    feed: str = ""
    tally: DiscoveryStats = field(default_factory=DiscoveryStats)
    finds: Sequence[DiscoverySample] = field(default=(), compare=False, repr=False)

    @property
    def ordering(self) -> str:
        """The name of the ordering by which events are published from here on."""
        return "change_stream" if self.feed else "watermark"

    def behind(self, place: SortKey) -> "WatermarkPosition":
        """The same place, with the rows of the page counted up to the one at `place`."""
        return self.counting(DiscoveryStats.of(self.finds[: int(place[0])])) if self.finds else self

    def counting(self, more: DiscoveryStats) -> "WatermarkPosition":
        """The same place, with further counts."""
        return replace(self, tally=self.tally + more, finds=())

    def __str__(self) -> str:
        indexed = f"index {_behind(self.after) or 'at its beginning'}"
        place = f"change stream behind {self.feed}" if self.feed else indexed
        return f"{place}, sweeping behind {self.swept!r}" if self.swept else place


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
    """Whether all are places in a journal that is read by its ids: no order holds between them."""
    return all(isinstance(position, GapsPosition) for position in positions)


def progress_key(position: Position) -> tuple[int, ...]:
    """Sort key of positions in one journal: what is further behind comes first.

    Of two places inside the same history or window it tells nothing.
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


def _behind(place: SortKey | None) -> str:
    return "" if place is None else f"behind ({', '.join(map(repr, place))})"


def _short(snapshot: PgSnapshot) -> str:
    """The snapshot's text, its open transactions abbreviated."""
    shown = sorted(snapshot.xip)[:_SHOWN_XIDS]
    more = len(snapshot.xip) - len(shown)
    open_ids = ",".join(map(str, shown)) + (f",… {more} more" if more else "")
    return f"{snapshot.xmin}:{snapshot.xmax}:{open_ids}"
