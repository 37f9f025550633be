"""Contract tests for journals that are read by row ids which the database may reuse."""

import pytest

from bridge.errors import OperatorError
from tests.contracts.journal_subject import JournalSubject, Reading, keys

__all__ = ["IdReuseContract"]

_FIVE = [("p", nr) for nr in range(1, 6)]
_NINE = [("q", nr) for nr in range(1, 10)]


class IdReuseContract:
    """Subclasses provide the fixture `subject`, and `restart_ids`."""

    def restart_ids(self, subject: JournalSubject) -> None:
        """Empty the table that is read, and restart its ids at 1."""
        raise NotImplementedError

    @pytest.mark.parametrize("running", [False, True])
    def test_reused_ids_that_have_passed_the_cursor_stop_the_relay(
        self, subject: JournalSubject, running: bool
    ) -> None:
        """Of nine new events only four are above the cursor: the others would never be read."""
        reading = self._reading(subject)
        self.restart_ids(subject)
        subject.commit(*_NINE)
        subject.journal().attach(None)  # a read-only attach must keep the evidence of id reuse
        with pytest.raises(OperatorError, match="reused"):
            reading.renew_witness() if running else reading.restart()

    def test_ids_that_are_below_the_cursor_stop_the_relay(self, subject: JournalSubject) -> None:
        reading = self._reading(subject)
        self.restart_ids(subject)
        subject.commit(*_NINE[:3])
        with pytest.raises(OperatorError, match=r"up to 3.* cursor is after id 5"):
            reading.restart()

    def test_a_reset_reader_reads_everything(self, subject: JournalSubject) -> None:
        self._reading(subject)
        self.restart_ids(subject)
        subject.commit(*_NINE)
        reading = Reading(subject)
        reading.restart()
        assert keys(reading.poll()) == _NINE
        reading.renew_witness()
        reading.restart()
        assert reading.poll() == []

    def _reading(self, subject: JournalSubject) -> Reading:
        reading = Reading(subject)
        subject.commit(*_FIVE)
        assert keys(reading.poll()) == _FIVE
        reading.renew_witness()
        return reading
