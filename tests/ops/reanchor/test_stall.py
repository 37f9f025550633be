"""A journal that is stalled by an open transaction is polled with pauses, and logged once."""

from typing import cast

from bridge.core.model.positions import GapsPosition, Position
from bridge.core.model.rows import Page
from bridge.journals.ports.journal import JournalReader
from bridge.reconcile.journal_rows import all_pages
from tests.logs.capture import capture_logs
from tests.records.rows import row


class _Stalling:
    """Returns its row once a transaction has ended."""

    def __init__(self) -> None:
        self.ended = False
        self.unpaused = self.pauses = 0

    def read(self, position: Position, *, settle: bool) -> Page:
        assert not settle
        if self.ended:
            return Page([row()], position, GapsPosition(9), drained=True)
        self.unpaused += 1
        assert self.unpaused == 1, "it is asked without a pause"
        return Page((), position, position, drained=False, stalled="ids are missing")

    def pause(self) -> None:
        self.ended, self.unpaused = self.pauses == 2, 0
        self.pauses += 1


def test_a_stalled_journal_is_polled_with_pauses_and_logged_once() -> None:
    journal = _Stalling()
    with capture_logs() as logs:
        pages = list(all_pages(cast("JournalReader", journal), GapsPosition(0), journal.pause))
    found = [one for page in pages for one in page.rows]
    assert (found, journal.pauses) == ([row()], 3)
    assert [entry["why"] for entry in logs] == ["ids are missing"]
