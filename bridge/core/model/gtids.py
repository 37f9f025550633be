"""Global transaction ids (GTIDs) of MySQL and MariaDB, and sets of them."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import starmap
from typing import NamedTuple

from bridge.core.model.id_ranges import NO_IDS, IdRanges

__all__ = ["NO_GTIDS", "Gtid", "GtidState", "SourceGtid", "gtid_tag"]

_PLACEHOLDER = 10**30
"""It has more digits than any part of a GTID."""


class Gtid(NamedTuple):
    """A MariaDB GTID. Within a domain, numbers increase in binary log order."""

    domain: int
    server: int
    number: int

    @classmethod
    def parse(cls, text: str) -> Gtid:
        """Parse ``0-1-17``."""
        domain, server, number = map(int, text.split("-"))
        return cls(domain, server, number)

    def __str__(self) -> str:
        return f"{self.domain}-{self.server}-{self.number}"


class SourceGtid(NamedTuple):
    """A MySQL GTID: the `server_uuid` of the originating server, and a transaction number.

    Numbers may have gaps, and need not increase in a replica's binary log.
    """

    source: str
    number: int


@dataclass(frozen=True, slots=True)
class GtidState:
    """A set of transactions. A server uses one kind of GTID, so one attribute is always empty.

    Attributes:
        last: MariaDB: the last GTID of each domain, sorted by domain.
        executed: MySQL: the transaction numbers of each source, sorted by source; none is empty.
    """

    last: tuple[Gtid, ...] = ()
    executed: tuple[tuple[str, IdRanges], ...] = ()

    @classmethod
    def parse(cls, text: str) -> GtidState:
        """Parse ``0-1-17,1-1-4`` or ``uuid:1-17:19,uuid:1-4``, as the servers print them.

        Raises:
            ValueError: the string has neither form, or has tags (``uuid:tag:1``).
        """
        parts = text.replace(",", " ").split()
        if ":" in text:
            return cls(executed=_by_source(dict(map(_parse_source, parts))))
        return cls(tuple(sorted(map(Gtid.parse, parts))))

    def __str__(self) -> str:
        return ",".join([*map(str, self.last), *starmap(_source_text, self.executed)])

    @property
    def size(self) -> int:
        """The number of transactions, assuming that every domain starts at 1."""
        return sum(gtid.number for gtid in self.last) + sum(ids.size for _, ids in self.executed)

    def having(self, gtid: Gtid | SourceGtid, count: int = 1) -> GtidState:
        """Return the set with `gtid` added, or with `count` consecutive GTIDs from that one on."""
        last = gtid.number + count - 1
        if isinstance(gtid, SourceGtid):
            executed = dict(self.executed)
            added = IdRanges.between(gtid.number, last)
            executed[gtid.source] = executed.get(gtid.source, NO_IDS) | added
            return GtidState(executed=_by_source(executed))
        others = [known for known in self.last if known.domain != gtid.domain]
        return GtidState(tuple(sorted([*others, Gtid(gtid.domain, gtid.server, last)])))

    def texts_before(self, gtid: Gtid | SourceGtid, count: int) -> list[str]:
        """Return the set as a string before each of `count` consecutive GTIDs is added."""
        texts = [str(self)]
        if count > 1:
            texts.append(str(self.having(gtid)))
        if isinstance(gtid, SourceGtid) and self._numbers_of(gtid.source).above(gtid.number):
            return texts + [str(self.having(gtid, added)) for added in range(2, count)]
        # From here on only one number changes, so a string with a placeholder serves for all.
        endless = self.having(gtid, _PLACEHOLDER - gtid.number + 1)
        start, _, end = str(endless).partition(str(_PLACEHOLDER))
        numbers = range(gtid.number + 1, gtid.number + count - 1)
        return texts + [f"{start}{number}{end}" for number in numbers]

    def last_in_sequence(self, gtid: Gtid | SourceGtid) -> int:
        """Return the number up to which the set has `gtid` and all after it; else a lower one."""
        if isinstance(gtid, SourceGtid):
            ranges = self._numbers_of(gtid.source).ranges
            return next((last for first, last in ranges if first <= gtid.number <= last), -1)
        return next((known.number for known in self.last if known.domain == gtid.domain), -1)

    def covers(self, other: GtidState) -> bool:
        """Return whether `other` is a subset of this set."""
        if len(self.last) == 1 == len(other.last) and not other.executed:  # the usual case
            mine, theirs = self.last[0], other.last[0]
            if mine.domain == theirs.domain:
                return theirs.number <= mine.number
        numbers, executed = {gtid.domain: gtid.number for gtid in self.last}, dict(self.executed)
        if any(ids - executed.get(source, NO_IDS) for source, ids in other.executed):
            return False
        return all(gtid.number <= numbers.get(gtid.domain, 0) for gtid in other.last)

    def earlier(self, transactions: int, floor: GtidState) -> GtidState:
        """Return the set rewound by `transactions` in each domain or source, at most to `floor`."""
        last = {gtid.domain: gtid for gtid in floor.last}
        for gtid in self.last:
            lowest = last[gtid.domain].number if gtid.domain in last else 0
            if gtid.number - transactions > lowest:
                last[gtid.domain] = gtid._replace(number=gtid.number - transactions)
        executed = dict(floor.executed)
        for source, ids in self.executed:
            kept = ids.up_to(ids.ranges[-1][1] - transactions)
            executed[source] = executed.get(source, NO_IDS) | kept
        return GtidState(tuple(sorted(last.values())), _by_source(executed))

    def _numbers_of(self, source: str) -> IdRanges:
        return dict(self.executed).get(source, NO_IDS)


def _by_source(executed: Mapping[str, IdRanges]) -> tuple[tuple[str, IdRanges], ...]:
    return tuple((source, executed[source]) for source in sorted(executed) if executed[source])


def _parse_source(text: str) -> tuple[str, IdRanges]:
    source, *intervals = text.split(":")
    bounds = [interval.partition("-") for interval in intervals]
    return source, IdRanges(tuple((int(first), int(last or first)) for first, _, last in bounds))


def _source_text(source: str, ids: IdRanges) -> str:
    intervals = [f"{first}-{last}" if first < last else str(first) for first, last in ids.ranges]
    return ":".join([source, *intervals])


NO_GTIDS = GtidState()
"""The state before the first transaction."""


def gtid_tag(gtid_set: str) -> str | None:
    """Return the first tag in a GTID set of MySQL 8.3 or later; None if it has none."""
    found = re.search(r":([a-z_]\w*)", gtid_set)
    return found[1] if found else None
