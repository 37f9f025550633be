"""Map the sequence numbers that a trigger assigns to those that one app publishes.

Each installation of the trigger counts from 1, so after `bridge uninstall` and `bridge init` its
numbers name other events than the topics' do. `bridge cursors reanchor` then stores a
`Renumbering`, and the adapters of `bridge.journals.shared.renumbered` apply it.
"""

import json
from bisect import bisect_right
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from operator import itemgetter
from typing import Self

__all__ = ["Renumbering"]


@dataclass(frozen=True, slots=True)
class Renumbering:
    """Events of an earlier installation keep their numbers, and all others get higher ones.

    The field names are a stored format.

    Attributes:
        offset: is added to the trigger's number of a new event; no earlier number exceeds it.
        kept: ascending ranges of the trigger's numbers, each as its first number, its last number,
            and the published number of the first.
    """

    offset: int
    kept: tuple[tuple[int, int, int], ...] = ()

    @classmethod
    def of(cls, offset: int, pairs: Iterable[tuple[int, int]]) -> Self:
        """Build it from the trigger's and the published number of each event, in that order."""
        kept: list[tuple[int, int, int]] = []
        for stored, published in pairs:
            first, last, begin = kept[-1] if kept else (0, 0, 0)
            if kept and stored == last + 1 and published - begin == stored - first:
                kept[-1] = first, stored, begin
            else:
                kept.append((stored, stored, published))
        return cls(offset, tuple(kept))

    @classmethod
    def parse(cls, text: str) -> Self:
        """Decode a stored record."""
        fields = json.loads(text)
        return cls(fields["offset"], tuple(map(tuple, fields["kept"])))

    @property
    def text(self) -> str:
        """The form in `bridge_state`."""
        return json.dumps({"offset": self.offset, "kept": self.kept}, separators=(",", ":"))

    def published(self, stored: int) -> int:
        """Return the number under which an event is published. One without a number has 0."""
        if at := bisect_right(self.kept, stored, key=itemgetter(0)):
            first, last, begin = self.kept[at - 1]
            if stored <= last:
                return begin + stored - first
        return self.shifted(stored)

    def shifted(self, stored: int) -> int:
        """Return the number that an event has if it is new."""
        return min(stored + self.offset, 2**63 - 1) if stored > 0 else stored

    def stored(self, first: int, last: int) -> Iterator[tuple[int, int, int]]:
        """Yield ranges of the trigger's numbers that cover a published range, in published order.

        Each is its first and last number, and the difference to the published ones. The range of
        new events may also hold events that have kept their numbers.
        """
        if first <= 0:
            yield first, min(last, 0), 0
        if first <= self.offset:
            for low, high, begin in sorted(self.kept, key=itemgetter(2)):
                found = max(low, low + first - begin), min(high, low + last - begin)
                if found[0] <= found[1]:
                    yield *found, begin - low
        if last > self.offset:
            yield max(1, first - self.offset), last - self.offset, self.offset
