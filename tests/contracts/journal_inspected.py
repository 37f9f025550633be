"""Contract tests for inspecting a journal that is read directly from its table, on any database."""

from tests.contracts.journal_backfill import ForeignSubject

__all__ = ["InspectionContract"]


class InspectionContract:
    """Subclasses provide the fixture `subject`, whose journal is `bridge_events`."""

    def test_deleting_old_events_is_warned_of(self, subject: ForeignSubject) -> None:
        installer = subject.installer()
        subject.commit(("a", 1), ("a", 2), ("b", 1), ("b", 2), ("b", 3), ("c", 1))
        assert all("compacted" not in found.what for found in installer.inspect().findings)
        subject.run("DELETE FROM bridge_events WHERE persistence_id = 'b' AND sequence_nr < 3")
        [found] = [found for found in installer.inspect().warnings if "compacted" in found.what]
        assert "entity 'b' starts with event 3" in found.what
