"""Decides which listed rows a round of the clean-up deletes. It has no I/O and no clock.

`DeletionProof` judges a single row. This module adds the rules that depend on other rows, or on
earlier rounds.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import Any

from bridge.core.clean_up import DeletionProof, KeptBecause, OldRow

__all__ = ["Listing", "RowDecisions"]

LISTED_ROWS = 50_000
"""Bounds the memory of a round: it holds at most so many rows with proof, and as many without."""


@dataclass(slots=True)
class Listing:
    """One pass over the old rows, sorted by the previous round's proof.

    Attributes:
        unproven: may only lack entries of the queue that are not due, or not written yet.
        kept: counts the rows that stay, by reason.
        is_complete: it has every old row that may be deleted.
        is_sweep: it has rows from a listing of the table, and not only those of the queue.
    """

    proven: list[OldRow] = field(default_factory=list)
    unproven: list[OldRow] = field(default_factory=list)
    kept: Counter[KeptBecause] = field(default_factory=Counter)
    is_complete: bool = True
    is_sweep: bool = True

    @property
    def candidates(self) -> list[OldRow]:
        """The rows that this round may delete."""
        return [*self.proven, *self.unproven]

    @property
    def is_empty(self) -> bool:
        """Whether the table has no old row at all."""
        return not (self.proven or self.unproven or self.kept)


def _doubt_equal_rows(listing: Listing) -> None:
    """Take their numbers from the rows of a log that share a key.

    The list of the backfill has one number for a key, but an equal row may have come through the
    log, and may have been discarded. Only the queue's entries can tell such rows apart.
    """
    counts = Counter(row.key for row in listing.candidates)
    if len(counts) < len(listing.proven) + len(listing.unproven):
        rows = listing.candidates
        listing.proven = [row for row in listing.proven if counts[row.key] == 1]
        listing.unproven = [row for row in listing.unproven if counts[row.key] == 1]
        listing.unproven += [row.with_numbers(()) for row in rows if counts[row.key] > 1]


class RowDecisions:
    """Judges the rows of consecutive rounds.

    Attributes:
        proof: the latest; None before the cursors were first read.
        refused: the locations of rows that the database has refused to delete.
        listing_limit: how many rows the next listing reads.
    """

    def __init__(self) -> None:
        self.proof: DeletionProof | None = None
        self.refused: set[tuple[Any, ...]] = set()
        self.listing_limit = LISTED_ROWS
        self._keeps_tombstones = True

    def classify(self, old_rows: Iterable[OldRow]) -> Listing:
        """Sort up to `listing_limit` old rows into those that may go, and those that stay."""
        listing, count = Listing(), 0
        for row in old_rows:
            count += 1
            reason = self._why_kept(row)
            if reason is None and len(listing.proven) < LISTED_ROWS:
                listing.proven.append(row)
            elif reason is None:
                listing.is_complete = False
            elif reason == "unproven" and len(listing.unproven) < LISTED_ROWS:
                listing.unproven.append(row)
            else:
                listing.kept[reason] += 1
        if count >= self.listing_limit:
            listing.is_complete = False
        return listing

    def is_settled(self, row: OldRow) -> bool:
        """Return whether no further number would change the decision about a row."""
        return self._why_kept(row) != "unproven"

    def split_by_proof(self, listing: Listing) -> tuple[list[OldRow], list[OldRow]]:
        """Return the candidates that are ready for `decide`, and those that need their entries."""
        if self.proof is not None and self.proof.passed is not None and listing.is_sweep:
            _doubt_equal_rows(listing)
        ready, without_proof = [*listing.proven], list[OldRow]()
        for row in listing.unproven:
            (ready if self.is_settled(row) else without_proof).append(row)
        return ready, without_proof

    def decide(self, listing: Listing, rows: Sequence[OldRow]) -> tuple[list[OldRow], list[OldRow]]:
        """Return the rows to delete and the unproven ones; count all that stay in `listing`."""
        self._decide_on_tombstones(listing, rows)
        deletable, unproven = [], []
        for row in rows:
            reason = self._why_kept(row)
            if reason is None:
                deletable.append(row)
                continue
            listing.kept[reason] += 1
            if reason == "unproven":
                unproven.append(row)
        return deletable, unproven

    def make_room_for(self, kept: Counter[KeptBecause]) -> None:
        """Widen the next listing. Rows that stay are the oldest, so they would fill it for ever."""
        self.listing_limit = LISTED_ROWS + 2 * kept.total()

    def _decide_on_tombstones(self, listing: Listing, rows: Sequence[OldRow]) -> None:
        """Keep the rows of tombstones as long as any unproven or refused row stays.

        That row may be an older state of a deleted key. Without the tombstone's row, it would look
        like the key's latest state, and a re-anchor would bring the key back. Only a complete
        listing shows that there is no such row.
        """
        if not listing.is_sweep:
            self._keeps_tombstones = True
        elif listing.is_complete and self._has_tombstones:
            reasons = {*listing.kept, *map(self._why_kept, rows)}
            self._keeps_tombstones = "unproven" in reasons or "refused" in reasons

    @property
    def _has_tombstones(self) -> bool:
        return self.proof is not None and self.proof.has_tombstones

    def _why_kept(self, row: OldRow) -> KeptBecause | None:
        if self.proof is None:
            return "unproven"
        if reason := self.proof.why_kept(row):
            return reason
        if row.has_null_payload and self._keeps_tombstones and self._has_tombstones:
            return "tombstone"
        if row.location in self.refused:
            return "refused"
        return None
