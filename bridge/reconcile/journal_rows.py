"""Read a whole journal with the relay's own reader."""

import time
from collections.abc import Callable, Generator, Iterator
from contextlib import closing

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.model.rows import JournalRow, Page
from bridge.journals.ports.journal import JournalReader
from bridge.layouts import reference
from bridge.logs import get_logger
from bridge.records.cut_over import ID_HEADER, event_id_digest

__all__ = ["all_pages", "event_id_of", "id_column", "id_header", "rows_from"]

_log = get_logger("bridge.relay")

STALL_PAUSE_S = 0.1
"""Poll interval while the journal is stalled."""


def rows_from(context: JournalContext, start: Cursor) -> Generator[tuple[JournalRow, bool]]:
    """Yield each row after the cursor, and whether it belongs to the backfill."""
    _log.info("reading_journal")
    journal = context.open_reader()
    with closing(journal):
        position = journal.attach(start).position
        for page in all_pages(journal, position, lambda: time.sleep(STALL_PAUSE_S)):
            is_backfill = isinstance(page.window, BackfillPosition)
            yield from ((row, is_backfill) for row in page.rows)


def all_pages(
    journal: JournalReader, position: Position, pause: Callable[[], None]
) -> Iterator[Page]:
    """Yield all pages after `position`, until the journal is drained.

    Args:
        pause: called whenever rows wait for another session's transaction.
    """
    stalled: str | None = None
    while True:
        page = journal.read(position, settle=False)
        yield page
        if page.drained:
            return
        position = page.end
        if page.stalled is not None:
            if stalled is None:
                _log.error("journal_stalled", why=page.stalled)
            pause()
        stalled = page.stalled


def id_column(context: JournalContext) -> str:
    """Return the name under which a row's metadata has the value of Debezium's header ``id``."""
    records = context.config.records_of(context.name)
    if records.format == "debezium":
        return records.debezium.id_column
    layout = context.journal.effective_layout
    # A cut-over from a poller notes the sent rows by whichever column identifies them.
    column = layout.identity if context.journal.replaces_poller_without_mark else layout.event_id
    return reference(column or ID_HEADER).header


def id_header(context: JournalContext) -> str:
    """Return the header in which the relay publishes that value."""
    is_debezium = context.config.records_of(context.name).format == "debezium"
    return ID_HEADER if is_debezium else id_column(context)


def event_id_of(row: JournalRow, column: str) -> int | None:
    """Return the digest of a row's event id; None if it has none."""
    found = (value for name, value in row.metadata if name == column)
    return next((event_id_digest(value.encode(errors="replace")) for value in found), None)
