"""Global transaction ids (GTIDs) of MySQL and MariaDB, and sets of them."""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import starmap
from typing import NamedTuple

from bridge.core.model.id_ranges import NO_IDS, IdRanges

__all__ = ["NO_GTIDS", "Gtid", "GtidState", "SourceGtid", "gtid_tag"]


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

    def having(self, gtid: Gtid | SourceGtid) -> GtidState:
        """Return the set with `gtid` added."""
        if isinstance(gtid, SourceGtid):
            executed = dict(self.executed)
            executed[gtid.source] = executed.get(gtid.source, NO_IDS) | IdRanges.of([gtid.number])
            return GtidState(executed=_by_source(executed))
        if len(self.last) == 1 and self.last[0].domain == gtid.domain:  # runs for every transaction
            return GtidState((gtid,))
        others = [known for known in self.last if known.domain != gtid.domain]
        return GtidState(tuple(sorted([*others, gtid])))

    def covers(self, other: GtidState) -> bool:
        """Return whether `other` is a subset of this set."""
        if len(self.last) == 1 == len(other.last) and not other.executed:  # as in `having`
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
