"""The manifest of a cursor: where its producer has last written in each partition, and what.

A cursor is sent together with its transaction's records, before their offsets are known. So it has
a lower bound for these, and exact offsets for the producer's earlier transactions.
"""

from collections.abc import Mapping
from typing import NamedTuple

from bridge.core.relay.missing_markers import TransactionId

__all__ = ["Contents", "Manifest", "ManifestEntry", "ManifestTracker"]

_Partition = tuple[str, int]

_PRUNE_ENTRIES = 500
"""So many entries may accumulate beside those of the last transaction; each is about 40 bytes."""

_FAR_OFFSETS = 10_000
"""A lower bound that is further than this from its record makes the search for it slow."""


class Contents(NamedTuple):
    """The records of one transaction in one partition.

    Attributes:
        first, last: the fingerprints of the first and of the last one.
    """

    records: int
    first: int
    last: int


class ManifestEntry(NamedTuple):
    """A producer's last transaction in one partition.

    Attributes:
        offset: its first record is at this offset or after it.
        previous: the offset of the first record of the transaction before it there; None if there
            is none whose marker may be missing.
    """

    transaction: TransactionId
    offset: int
    contents: Contents
    previous: int | None


Manifest = Mapping[_Partition, ManifestEntry]
"""Has an entry for each partition in which a committed transaction may lack its marker."""


class ManifestTracker:
    """Keeps the manifest of one producer."""

    def __init__(self) -> None:
        self._entries: dict[_Partition, ManifestEntry] = {}
        self._next_offsets: dict[_Partition, int] = {}
        self._last_partitions = 0
        self._prune_at = _PRUNE_ENTRIES

    def note_ends(self, ends: Mapping[_Partition, int]) -> None:
        """Record that the producer's next records will be at these offsets or after them."""
        self._next_offsets.update(ends)

    def next_offset(self, tp: _Partition) -> int:
        """Return an offset above the start of each transaction that the shard has written there."""
        return self._next_offsets.get(tp, 0)

    def manifest(
        self, transaction: TransactionId, contents: Mapping[_Partition, Contents]
    ) -> dict[_Partition, ManifestEntry]:
        """Return the manifest for the cursor of a transaction with these records."""
        found = dict(self._entries)
        for tp, written in contents.items():
            previous = found[tp].offset if tp in found else None
            found[tp] = ManifestEntry(transaction, self.next_offset(tp), written, previous)
        return found

    def committed(self, manifest: Manifest, first_offsets: Mapping[_Partition, int]) -> bool:
        """Record where a transaction was written; return whether its manifest was close to that.

        Args:
            first_offsets: of the transaction's records, by partition.
        """
        was_close = True
        for tp, offset in first_offsets.items():
            entry = manifest[tp]
            was_close = was_close and offset - entry.offset <= _FAR_OFFSETS
            self._entries[tp] = entry._replace(offset=offset)
            self._next_offsets[tp] = offset + entry.contents.records
        self._last_partitions = len(first_offsets)
        return was_close

    def due_for_pruning(self) -> list[_Partition]:
        """Return the partitions of the entries if there are too many; else none."""
        is_due = len(self._entries) - self._last_partitions >= self._prune_at
        return list(self._entries) if is_due else []

    def prune(self, stable_offsets: Mapping[_Partition, int]) -> None:
        """Drop the entries of transactions that begin before the last stable offset.

        They have their marker. It is a commit marker, or else the producer cannot commit again.
        """
        entries = self._entries.items()
        self._entries = {tp: e for tp, e in entries if stable_offsets.get(tp, 0) <= e.offset}
        self._prune_at = len(self._entries) + _PRUNE_ENTRIES
