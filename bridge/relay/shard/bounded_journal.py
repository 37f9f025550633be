"""A journal reader that stops at a given position."""

from dataclasses import replace

from bridge.core.gaps import late_rows
from bridge.core.model.positions import (
    BinlogPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WalPosition,
    WatermarkPosition,
    WindowPosition,
    progress_key,
)
from bridge.core.model.rows import Page
from bridge.errors import OperatorError
from bridge.journals.ports.forwarding import ForwardingReader
from bridge.journals.ports.journal import JournalReader

__all__ = ["BoundedJournal"]


class BoundedJournal(ForwardingReader):
    """Wraps a journal reader so that its pages end at `until`, a position between windows.

    Resharding uses it to bring all shards of a journal to the same position.
    """

    def __init__(self, journal: JournalReader, until: Position) -> None:
        super().__init__(journal)
        self._until = until

    def read(self, position: Position, *, settle: bool) -> Page:
        if position == self._until:
            return Page((), position, position, drained=True)
        match position, self._until:
            case WindowPosition(), WindowPosition(old=end):
                window = position if position.new else WindowPosition(position.old, end)
                return self._without_end(self._reader.read(window, settle=settle))
            case SequencePosition(), SequencePosition(after=last):
                return _up_to(self._reader.read(position, settle=settle), last)
            case ((BinlogPosition() | WalPosition()), (BinlogPosition() | WalPosition()) as until):
                return _taken_at(self._reader.read(position, settle=settle), until)
            case GapsPosition(), GapsPosition() as until:
                return self._read_taken(position, until, settle)
            case WatermarkPosition(), WatermarkPosition() as until:
                return Page((), until, until, drained=True)  # the heads record what is published
        raise OperatorError(
            f"the shard cannot advance from {position} to {self._until}",
            "let the relays finish the backfill first: see `bridge status`",
            code="command-refused",
        )

    def _without_end(self, page: Page) -> Page:
        return replace(page, drained=page.end == self._until)

    def _read_taken(self, position: GapsPosition, until: GapsPosition, settle: bool) -> Page:
        """Read exactly the rows that are read at `until` and unread at `position`."""
        highest = until.highest
        wanted = position.left_out(highest) - until.left_out(highest)
        page = self._reader.read(GapsPosition(highest, wanted), settle=settle)
        rows = [row for row in page.rows if int(row.place[0]) <= highest]
        here = GapsPosition(highest, wanted | until.missing, until.retired)
        done = page.drained or len(rows) < len(page.rows)
        end = until if done else here.after_ids([int(row.place[0]) for row in rows])
        late = late_rows(position, rows)
        return Page(rows, replace(here, page_end=end), end, done, late, page.stalled, log=page.log)


def _taken_at(page: Page, until: BinlogPosition | WalPosition) -> Page:
    if progress_key(page.end) < progress_key(until):
        return replace(page, drained=False)
    rows = [row for row in page.rows if until.took(row.place)]
    return replace(page, rows=rows, end=until, drained=True)


def _up_to(page: Page, last: int) -> Page:
    rows = [row for row in page.rows if int(row.place[0]) <= last]
    if len(rows) == len(page.rows) and not page.drained:
        return page
    return replace(page, rows=rows, end=SequencePosition(last), drained=True)
