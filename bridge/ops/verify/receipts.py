"""`bridge verify --write-receipts`: give the clean-up proof of the rows that are in the topics."""

import time
from collections import defaultdict
from collections.abc import Iterable
from contextlib import closing
from itertools import groupby, islice

from bridge.admin.context import JournalContext
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.errors import SetupError
from bridge.journals.ports.verify import SourceEvent
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.outbox_table import BLOCK_ROWS
from bridge.ops.verify.comparison import VerifyFinding
from bridge.ops.verify.report import FindingKind
from bridge.reconcile.temp_database import TempDatabase
from bridge.relay.clean_up_proof import add_verified

__all__ = ["ReceiptWriter"]

_TABLES = """
CREATE TABLE records (topic TEXT, pid BLOB, number INTEGER, PRIMARY KEY (topic, pid, number));
CREATE TABLE rows (tag TEXT, number INTEGER, key TEXT, is_found INTEGER);
"""
_HAS_RECORD = "SELECT 1 FROM records WHERE topic = ? AND pid = ? AND number = ?"


class ReceiptWriter(TempDatabase):
    """Collects the rows of a comparison that have their record in each of their topics."""

    def __init__(self, context: JournalContext, *, is_reanchored: bool = False) -> None:
        if context.journal.delete_after_ms is None:
            raise SetupError(
                f"journal {context.name} has no clean-up that would use the receipts",
                "set `delete_after_ms`, run `bridge init`, and restart the relays first",
                code="journal-unfit",
            )
        super().__init__(_TABLES)
        self._context = context
        self._is_reanchored = is_reanchored

    def add_record(self, topic: str, persistence_id: bytes, number: int) -> None:
        """Note a record that is its row's event."""
        self._rows(
            "INSERT OR IGNORE INTO records VALUES (?, ?, ?)", (topic, persistence_id, number)
        )

    def add_superseded(self, topic: str, finding: VerifyFinding) -> bool:
        """Note a row that a compacted topic may have replaced; return False if that is unknown."""
        is_certain = self._is_reanchored or finding.kind is FindingKind.SUPERSEDED
        if is_certain:
            self.add_record(topic, finding.entry.persistence_id, finding.entry.sequence_nr)
        return is_certain

    def write(self, rows: Iterable[SourceEvent]) -> None:
        """Store the proof for the comparison's rows in the journal's database."""
        self._add_rows(rows)
        with closing(open_outbox_table(self._context.config, self._context.name)) as table:
            if not self._context.journal.is_outbox_from_log:
                add_verified(table, self._found_numbers())
                return
            # A log's row need not have a number, so all get one that no event has: the time in s.
            number = int(time.time())
            found = self._select("SELECT key FROM rows GROUP BY key HAVING min(is_found)")
            while keys := [(number, key) for (key,) in islice(found, BLOCK_ROWS)]:
                table.add_receipts(keys)
            tags = self._select("SELECT DISTINCT tag FROM rows WHERE is_found")
            add_verified(table, {tag: IdRanges.of([number]) for (tag,) in tags})

    def _add_rows(self, rows: Iterable[SourceEvent]) -> None:
        names = self._context.names
        for row in (row for row in rows if not row.gone):
            topics = names.of_tags(row.tags)
            is_routed = bool(topics) and all(names.routes((tag,)) for tag in row.tags)
            is_found = is_routed and all(self._rows(_HAS_RECORD, (t, *row[:2])) for t in topics)
            entries = ((tag, row.sequence_nr, row.digest, is_found) for tag in row.tags or ("",))
            self._insert("INSERT INTO rows VALUES (?, ?, ?, ?)", entries)

    def _found_numbers(self) -> dict[str, IdRanges]:
        """Return by tag the ranges of numbers in which each of its rows was found."""
        ranges = defaultdict[str, list[IdRange]](list)
        rows = self._select(
            "SELECT tag, min(is_found), number FROM rows GROUP BY 1, 3 ORDER BY 1, 3"
        )
        for (tag, is_found), run in groupby(rows, lambda row: row[:2]):
            if is_found:
                first = next(run)[2]
                ranges[tag].append((first, max((row[2] for row in run), default=first)))
        return {tag: IdRanges(tuple(found)) for tag, found in ranges.items()}
