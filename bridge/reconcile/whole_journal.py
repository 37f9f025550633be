"""Read all events that a journal still has, for a rebuild or a replay."""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from itertools import count

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import cursors_in_use
from bridge.core.model.cursor import Cursor
from bridge.core.model.pg_snapshot import GENESIS
from bridge.core.model.positions import (
    BackfillPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WindowPosition,
)
from bridge.core.model.rows import EncodedRowKey, JournalRow, persistence_id_text
from bridge.core.relay.resharding import unfinished
from bridge.errors import OperatorError, shortened
from bridge.journals.ports.journal import JournalReader
from bridge.journals.ports.verify import Numbers, VerifySource
from bridge.reconcile.journal_rows import STALL_PAUSE_S, all_pages
from bridge.reconcile.sources import open_current_source
from bridge.relay.shard.prefetching_journal import PrefetchingJournal
from bridge.relay.shard.runtime import ThreadRuntime

__all__ = ["WholeJournal", "shown_key"]

_ATTEMPTS = 5
"""Tries to use a cursor that a running relay may have outdated: by a new witness, or a purge."""


class WholeJournal:
    """Reads all events beside running relays. `refusal` builds an error from reason and hint."""

    def __init__(self, context: JournalContext, refusal: Callable[[str, str], Exception]) -> None:
        self._context = context
        self._refusal = refusal

    def cursor(self, shard: int) -> Cursor:
        """Return a shard's latest cursor."""
        cursors = {cursor.shard: cursor for cursor in cursors_in_use(self._context)}
        for cursor in cursors.values():
            if cursor.resharding is not None:
                raise unfinished(self._context.name, cursor.resharding)
        if shard not in cursors:
            raise self._refusal(
                f"shard {shard} has no cursor, so it is unknown which events are published",
                "start the relay; if its cursors are lost, run `bridge cursors reanchor` first",
            )
        return cursors[shard]

    def open_source(self, shard: int) -> tuple[Cursor, VerifySource]:
        """Return a shard's cursor, and the verify source at that cursor."""
        latest = partial(self.cursor, shard)
        return open_current_source(self._context, latest(), latest, lambda count: count)

    def scan_is_complete(self) -> bool:
        """Return whether a scan finds every row. It misses outbox copies purged while it runs."""
        can_scan = self._beginning(self.cursor(0).position) is not None
        return can_scan and self._context.journal.install != "outbox"

    def pages(
        self, unread: Iterable[Numbers], *, scan: bool = True
    ) -> Iterator[tuple[Sequence[JournalRow], bool]]:
        """Yield the rows of a scan, then of `unread`, and whether they are in commit order."""
        with closing(PrefetchingJournal(self._context.open_reader(), ThreadRuntime())) as reader:
            if (start := self._attach(reader)) is not None and scan:
                for page in all_pages(reader, start, lambda: time.sleep(STALL_PAUSE_S)):
                    yield page.rows, not isinstance(page.window, BackfillPosition)
            for pid, first, last in unread:
                following, more = first, True
                while more and following <= last:
                    rows, more = reader.read_entity(persistence_id_text(pid), following, last)
                    if not rows:
                        break
                    yield rows, False
                    following = rows[-1].sequence_nr + 1

    def _attach(self, reader: JournalReader) -> Position | None:
        """Check that the database is the cursor's; return the beginning of its commit order."""
        cursor = self.cursor(0)
        for attempt in count(1):
            start = self._beginning(cursor.position)
            try:
                reader.attach(replace(cursor, position=start or cursor.position))
                break
            except OperatorError:
                failed, cursor = cursor, self.cursor(0)
                if cursor == failed or attempt == _ATTEMPTS:
                    raise
        return start

    def _beginning(self, position: Position) -> Position | None:
        """Return None for a log, which lacks its start, and has rows as they were first written."""
        if self._context.journal.capabilities.reads_log:
            return None
        if self._context.journal.install is not None:
            return BackfillPosition(by_entity=True)
        match position:
            case WindowPosition():
                return WindowPosition(GENESIS)
            case GapsPosition():
                return GapsPosition(0)
            case SequencePosition():
                return SequencePosition(0)
        return None


def shown_key(key: EncodedRowKey) -> str:
    """Return an event's key for a message."""
    return f"{shortened(repr(key[0].decode(errors='replace')))}/{key[1]}"
