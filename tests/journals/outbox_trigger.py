"""Contract tests for the outbox trigger and its readers on SQLite, MariaDB and MySQL."""

import random
import tracemalloc
from abc import ABC, abstractmethod
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from bridge.core.model.limits import STAND_IN_PREFIX, EventLimits
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.ports.findings import Outdated
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import PageLimits
from bridge.journals.ports.verify import VerifySource
from tests.contracts.journal_backfill import ForeignSubject
from tests.contracts.journal_subject import WIDE, Reading, keys
from tests.contracts.outbox import OutboxSubject, parked, purge
from tests.ops.verify.content_check import require_same_content

__all__ = [
    "TriggerContract",
    "TriggerSubject",
    "assert_outdated",
    "frozen_statements",
    "odd_rows",
    "reasons",
]


class TriggerSubject(ForeignSubject, OutboxSubject, ABC):
    """An actor-ts journal in a table `events`, not installed yet.

    Attributes:
        loose_table: creates `events` without constraints, and with the widest types.
        odd_values: for each of its columns, SQL for values that it can hold.
    """

    loose_table: str
    odd_values: Sequence[Sequence[str]]

    @abstractmethod
    def repeated(self, size: int) -> str:
        """Return SQL for a string of this many bytes."""

    @abstractmethod
    def insert(self, values: str) -> None:
        """Insert a row, and require that the session notices nothing of the trigger."""

    @abstractmethod
    def install_format_1(self) -> None:
        """Install as the first release did."""

    @abstractmethod
    def configure(self, **columns: object) -> None:
        """Change fields of the layout."""

    @abstractmethod
    def health(self) -> JournalHealth:
        """Return the view that `status` takes."""

    @abstractmethod
    def source(self, reading: Reading) -> VerifySource:
        """Return the view that `verify` takes."""

    @abstractmethod
    def trigger_statement(self) -> str:
        """Return the statement that would create the installed trigger."""

    def loosen(self) -> None:
        self.run("DROP TABLE events")
        self.run(self.loose_table)


def assert_outdated(subject) -> None:
    """Assert that a reader refuses the installation for its format alone, and names `init`."""
    [found] = subject.installer().inspect().errors
    assert isinstance(found, Outdated)
    with pytest.raises(SetupError, match="has the format of an earlier release") as refusal:
        Reading(subject)
    assert refusal.value.hint.startswith("run `bridge init`")


def frozen_statements(path: Path) -> list[str]:
    """Return the statements of a file of format 1."""
    return path.read_text().partition("\n\n")[2].strip().removesuffix(";").split(";\n\n")


def odd_rows(columns: Sequence[Sequence[str]], count: int) -> list[str]:
    """Return rows with distinct keys as SQL; `#` in a value stands for the row's number."""
    chosen = random.Random(16)
    return [
        ", ".join(chosen.choice([*values, *values[:1] * 6]) for values in columns).replace(
            "#", str(number)
        )
        for number in range(1, count + 1)
    ]


def reasons(rows: Sequence[JournalRow]) -> list[str | None]:
    """Return why each row would be parked."""
    return [row.reason if isinstance(row, UnreadableRow) else None for row in rows]


def _reanchored(subject: TriggerSubject, reading: Reading) -> list[JournalRow]:
    """Follow the advice of a relay that has stopped; return what re-anchoring would read."""
    subject.installer().install(None)
    assert subject.installer().inspect().errors == ()
    with pytest.raises(OperatorError, match=r"(?s)may lack events.*cursors reanchor"):
        reading.restart()
    return Reading(subject).poll()


class TriggerContract:
    """Subclasses provide the fixture `subject`."""

    def test_any_value_is_accepted_and_then_delivered_once(self, subject: TriggerSubject) -> None:
        subject.loosen()
        written = odd_rows(subject.odd_values, 100)
        for number, values in enumerate(written):
            if number == 50:
                subject.installer().install(None)
            subject.insert(values)
        reading, rows = Reading(subject, PageLimits(13, 100_000)), list[JournalRow]()
        with closing(subject.health()) as health:
            while not (page := reading.page()).drained:
                rows += page.rows
                health.lag(reading.cursor.position, 1_000)
                reading.renew_witness()
                reading.restart()
            rows += page.rows
            assert "a" in health.tags(1_000, 1_000)
        assert len(set(keys(rows))) == len(rows) == len(written)
        assert 10 < reasons(rows).count(None) < len(rows) - 10
        assert all(len(pid.encode()) <= 2_048 for pid, _ in [*keys(rows), *reading.recent])
        assert subject.installer().bypassed(10) == 0
        with closing(subject.source(reading)) as source:
            require_same_content(source, rows)
        waiting = [row for row in rows[50:] if isinstance(row, UnreadableRow)]
        purge(subject.outbox(), reading.cursor, [parked(p, n, n) for p, n in keys(waiting)])
        assert len(subject.run("SELECT 1 FROM bridge_outbox")) == len(waiting)
        for row in rows:
            [again], _ = reading.journal.read_entity(row[0], row[1], row[1])
            assert again[:5] == row[:5]

    @pytest.mark.parametrize("copied", [False, True], ids=["backfill", "outbox"])
    def test_a_value_over_its_limit_is_not_fetched(
        self, subject: TriggerSubject, copied: bool
    ) -> None:
        subject.loosen()
        if copied:
            subject.installer().install(None)
        large = subject.repeated(8_000_000)
        for values in (f"'a', 1, {large}, 'a'", f"'b', 1, '1', {large}", "'c', 1, '1', 'a'"):
            subject.insert(f"{values}, 1")
        subject.installer().install(None)
        reading = Reading(subject, replace(WIDE, event=EventLimits(2_000_000, 1_000)))
        tracemalloc.start()
        try:
            rows = reading.poll()
            assert tracemalloc.get_traced_memory()[1] < 4_000_000
        finally:
            tracemalloc.stop()
        assert keys(rows) == [("a", 1), ("b", 1), ("c", 1)]
        payload, tags, fine = reasons(rows)
        assert "payload of 8000000 bytes" in str(payload)
        assert ("8000000 bytes" in str(tags), fine, rows[0].tags) == (True, None, ("a",))

    def test_a_page_counts_tags(self, subject: TriggerSubject) -> None:
        subject.installer().install(None)
        for number in range(1, 5):
            subject.insert(f"'p', {number}, '1', {subject.repeated(4_000)}, 1")
        reading = Reading(subject, PageLimits(1_000, 10_000))
        assert [len(reading.page().rows) for _ in range(3)] == [0, 2, 2]

    def test_a_corrected_copy_is_read_again(self, subject: TriggerSubject) -> None:
        subject.installer().install(None)
        subject.commit(("p", 1))
        subject.run("UPDATE bridge_outbox SET timestamp = NULL")
        reading = Reading(subject)
        assert "its time" in str(reasons(reading.poll()))
        subject.run("UPDATE bridge_outbox SET timestamp = 7")
        rows, _ = reading.journal.read_entity("p", 1, 1)
        assert (reasons(rows), rows[0].timestamp_ms) == ([None], 7)

    def test_similar_ids_keep_their_own_payloads(self, subject: TriggerSubject) -> None:
        subject.loosen()
        ids = ["user-A", "user-a", "user-a "]
        for number in (1, 2):
            for size, pid in enumerate(ids, start=1):
                subject.insert(f"'{pid}', {number}, {subject.repeated(size * 600_000)}, 'a', 1")
            subject.installer().install(None)
        reading = Reading(subject)
        rows = reading.poll() + [r for p in ids for r in reading.journal.read_entity(p, 1, 2)[0]]
        assert len(rows) == 12
        assert all(len(row.payload or b"") == (ids.index(row[0]) + 1) * 600_000 for row in rows)

    def test_another_event_with_the_same_key_is_parked(self, subject: TriggerSubject) -> None:
        subject.loosen()
        subject.installer().install(None)
        assert "no unique index" in str(subject.installer().inspect().warnings)
        for payload in ("1", "1", "2"):
            subject.insert(f"'p', 1, '{payload}', 'a', 1")
        first, second = rows = Reading(subject).poll()
        assert (first[:3], second.payload) == (("p", 1, b"1"), b"2")
        assert second.persistence_id.startswith(STAND_IN_PREFIX)
        assert "same persistence id" in str(reasons(rows)[1])

    def test_a_table_with_two_rows_of_one_key_is_refused(self, subject: TriggerSubject) -> None:
        subject.loosen()
        subject.commit(("p", 1), ("p", 1))
        with pytest.raises(SetupError, match="several rows of event 'p'/1"):
            subject.installer().install(None)

    def test_format_1_is_refused_until_init_and_keeps_its_copies(
        self, subject: TriggerSubject
    ) -> None:
        subject.loosen()
        subject.install_format_1()
        subject.commit(("p", 1), ("p", 2))
        assert_outdated(subject)
        subject.installer().install(None)
        subject.insert("NULL, 1, '1', 'a', 1")
        reading = Reading(subject)
        rows = reading.poll()
        assert (keys(rows[:2]), len(rows)) == ([("p", 1), ("p", 2)], 3)
        reading.restart()

    def test_a_changed_configuration_needs_init(self, subject: TriggerSubject) -> None:
        subject.installer().install(None)
        reading = Reading(subject)
        subject.configure(event_type="payload")
        with pytest.raises(SetupError, match="does not match the configuration"):
            reading.restart()
        subject.installer().install(None)
        reading.restart()
        subject.commit(("p", 1))
        assert [row.payload for row in reading.poll()] == [b"{}"]

    def test_maintenance_stops_no_relay(self, subject: TriggerSubject) -> None:
        subject.commit(("old", 1))
        subject.installer().install(None)
        reading = Reading(subject)
        reading.poll()
        for number, change in enumerate(
            ("ALTER TABLE events ADD more INT", "CREATE INDEX by_time ON events (timestamp)"), 1
        ):
            subject.commit(("p", number))
            subject.run(change)
            subject.installer().install(None)
            assert keys(reading.poll()) == [("p", number)]
        reading.restart()

    @pytest.mark.parametrize("running", [True, False], ids=["running", "stopped"])
    @pytest.mark.parametrize("change", ["dropped", "recreated", "swapped"])
    def test_a_lost_trigger_stops_the_relay_and_loses_nothing(
        self, subject: TriggerSubject, change: str, running: bool
    ) -> None:
        subject.installer().install(None)
        reading, trigger = Reading(subject), subject.trigger_statement()
        subject.commit(("p", 1))
        reading.poll()
        if change == "swapped":
            subject.run("ALTER TABLE events RENAME TO old_events")
            subject.run(subject.loose_table)
        else:
            subject.run("DROP TRIGGER bridge_outbox_copy")
        subject.commit(("p", 2))
        if change == "recreated":
            subject.run(trigger)
        subject.commit(("p", 3))
        if running:
            with pytest.raises(BridgeError, match="reanchor") as stopped:
                reading.page()
            assert change != "recreated" or stopped.value.exit_code == OperatorError.exit_code
        assert sorted(keys(_reanchored(subject, reading))) == [("p", 1), ("p", 2), ("p", 3)]

    def test_a_recreated_outbox_stops_the_relay(self, subject: TriggerSubject) -> None:
        subject.installer().install(None)
        reading = Reading(subject)
        reading.poll()
        subject.commit(("p", 1))
        subject.run("DROP TABLE bridge_outbox")
        subject.installer().install(None)
        subject.commit(("p", 2))
        with pytest.raises(OperatorError, match="may lack events"):
            reading.page()
        assert keys(_reanchored(subject, reading)) == [("p", 1), ("p", 2)]
