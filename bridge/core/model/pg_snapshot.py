"""Arithmetic on PostgreSQL snapshots: which transactions became visible between two of them.

A snapshot is ``xmin:xmax:xip,…`` as ``pg_current_snapshot()`` prints it: every transaction below
`xmin` has ended, none from `xmax` on had begun, and those in `xip` were open. The relay's next
*window* holds the transactions that are visible in the new snapshot and not in the old one.
"""

from dataclasses import dataclass

__all__ = ["GENESIS", "PgSnapshot", "in_window"]


@dataclass(frozen=True, slots=True)
class PgSnapshot:
    """A parsed ``pg_snapshot``; ids are 64-bit and never wrap."""

    xmin: int
    xmax: int
    xip: frozenset[int]

    def __post_init__(self) -> None:
        """Check the invariants that `in_window` relies on."""
        if not 0 < self.xmin <= self.xmax:
            raise ValueError(f"not a snapshot: xmin {self.xmin}, xmax {self.xmax}")
        if any(not self.xmin <= xid < self.xmax for xid in self.xip):
            raise ValueError(f"not a snapshot: open ids outside [{self.xmin}, {self.xmax})")

    @classmethod
    def parse(cls, text: str) -> PgSnapshot:
        """Parse the text form; raise ValueError if it is invalid."""
        parts = text.split(":")
        if len(parts) != 3:
            raise ValueError(f"not a snapshot: {text!r}")
        xip = frozenset(int(xid) for xid in parts[2].split(",") if xid)
        return cls(int(parts[0]), int(parts[1]), xip)

    def __str__(self) -> str:
        return f"{self.xmin}:{self.xmax}:{','.join(map(str, sorted(self.xip)))}"

    def sees(self, txid: int) -> bool:
        """Return whether transaction `txid` had ended when the snapshot was taken."""
        return txid < self.xmax and txid not in self.xip

    def follows(self, older: PgSnapshot) -> bool:
        """Return whether everything visible in `older` is visible in this snapshot."""
        return self.xmin >= older.xmin and self.xmax >= older.xmax and self._opens_nothing(older)

    def _opens_nothing(self, older: PgSnapshot) -> bool:
        return all(not older.sees(xid) for xid in self.xip)


GENESIS = PgSnapshot(1, 1, frozenset())
"""The snapshot in which nothing is visible; a relay that starts here reads every row."""


def in_window(txid: int, old: PgSnapshot, new: PgSnapshot) -> bool:
    """Return whether `txid` is visible in `new` and not in `old`.

    The relay's SQL predicate is the same expression; property tests compare the two.
    """
    return (txid >= old.xmax or txid in old.xip) and new.sees(txid)
