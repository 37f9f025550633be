"""When the outbox is purged, and that its failures do not affect the relay."""

import threading
from collections.abc import Sequence
from dataclasses import replace

import pytest

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import SequencePosition
from bridge.errors import UnavailableError
from bridge.journals.ports.outbox import PurgeCheckpoint
from bridge.journals.ports.seal import SealedError
from bridge.journals.shared.restores.witness import mismatch
from bridge.relay.process import outbox_purger as module
from bridge.relay.process import purger_thread
from bridge.relay.process.outbox_purger import JournalProgress, OutboxPurger
from bridge.relay.shard.runtime import ThreadRuntime
from tests.logs.capture import capture_logs
from tests.waiting import wait_until

_PLACE = SequencePosition(9)
_CURSOR = Cursor(
    "app", "j", 0, 1, "me", JournalIdentity("system", 1, None), _PLACE, _PLACE, (), 9, 1
)


class _Outbox:
    """Has a number of batches to purge; each call blocks until the test allows it."""

    def __init__(self, batches: int) -> None:
        self.batches = batches
        self.claims = self.purges = 0
        self.closed = 0
        self.released: list[Cursor] = []
        self.failing = False
        self.go_on = threading.Event()
        self.go_on.set()

    def checkpoint(self) -> PurgeCheckpoint | None:
        self.claims += 1
        if self.failing:
            raise UnavailableError("the database is away")
        return PurgeCheckpoint("life", "system") if self.batches else None

    def release(
        self, checkpoint: PurgeCheckpoint, cursor: Cursor, parked: Sequence[ParkedEntity]
    ) -> None:
        assert (checkpoint, parked) == (PurgeCheckpoint("life", "system"), [])
        self.released.append(cursor)

    def purge(self) -> bool:
        self.purges += 1
        self.go_on.wait(30)
        self.batches -= 1
        return self.batches > 0

    def close(self) -> None:
        self.closed += 1


@pytest.fixture(autouse=True)
def _often(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "PERIOD_MS", 1.0)
    monkeypatch.setattr(purger_thread, "_CLOSE_WAIT_MS", 60_000.0)


def _purger(outbox: _Outbox, published: JournalProgress | None = None) -> OutboxPurger:
    return OutboxPurger(lambda: outbox, lambda: published, ThreadRuntime())


def test_it_purges_only_while_it_leads() -> None:
    outbox = _Outbox(3)
    purger = _purger(outbox, JournalProgress(_CURSOR, []))
    purger.lead(False)
    assert outbox.claims == 0
    purger.lead(True)
    wait_until(lambda: outbox.batches == 0)
    assert outbox.released == [_CURSOR]
    outbox.go_on.clear()
    outbox.batches = 1_000_000
    wait_until(lambda: outbox.purges == 4)
    purger.lead(False)
    outbox.go_on.set()
    purger.close()
    assert outbox.closed == 1
    assert outbox.batches == 999_999, "the batch in progress is the last one"


def test_an_unavailable_database_is_retried() -> None:
    outbox = _Outbox(1)
    outbox.failing = True
    purger = _purger(outbox, JournalProgress(_CURSOR, []))
    purger.lead(True)
    wait_until(lambda: outbox.claims >= 3)
    outbox.failing = False
    wait_until(lambda: outbox.batches == 0)
    purger.close()


@pytest.mark.parametrize(("failing", "warnings"), [({1, 3}, 0), ({1, 2}, 1)])
def test_an_outage_is_a_warning_if_the_next_round_fails_too(failing, warnings):
    class Deadlocked(_Outbox):
        def purge(self):
            if self.claims in failing:
                raise UnavailableError("deadlock")
            return False

    outbox = Deadlocked(1)
    purger = _purger(outbox, JournalProgress(_CURSOR, []))
    with capture_logs() as logs:
        purger.lead(True)
        wait_until(lambda: outbox.claims > 4)
        purger.close()
    assert [line["event"] for line in logs] == ["outbox_not_purged"] * warnings


def test_a_sealed_journal_raises_no_warning():
    class Sealed(_Outbox):
        def purge(self):
            raise SealedError("it is sealed")

    outbox = Sealed(1)
    purger = _purger(outbox, JournalProgress(_CURSOR, []))
    with capture_logs() as logs:
        purger.lead(True)
        wait_until(lambda: outbox.claims > 2)
        purger.close()
    assert logs == []


@pytest.mark.parametrize(("witness", "is_reported"), [("read", True), ("renewed", False)])
def test_a_missing_witness_is_reported_only_if_the_cursor_still_names_it(witness, is_reported):
    class Changed(_Outbox):
        def release(self, *_):
            raise mismatch(("app", "j"), "the witness is missing")

    cursors = (
        replace(_CURSOR, identity=JournalIdentity("system", 1, one)) for one in ("read", witness)
    )
    outbox = Changed(1)
    purger = OutboxPurger(
        lambda: outbox, lambda: JournalProgress(next(cursors), []), ThreadRuntime()
    )
    with capture_logs() as logs:
        purger.finish()
    assert [line["event"] for line in logs] == ["outbox_not_purged"] * is_reported
    assert outbox.purges == 0


def test_an_urgent_slot_is_advanced_before_its_round_is_due(monkeypatch) -> None:
    class Slot(_Outbox):
        checks = 0

        def hold(self) -> None:
            pass

        def is_urgent(self) -> bool:
            self.checks += 1
            return self.checks in (3, 4)

    monkeypatch.setattr(module, "PERIOD_MS", 3_600_000.0)
    monkeypatch.setattr(module, "HELD_MS", 1.0)
    monkeypatch.setattr(module, "URGENT_MS", 1.0)
    slot = Slot(1)
    purger = _purger(slot, JournalProgress(_CURSOR, []))
    purger.lead(True)
    wait_until(lambda: slot.checks > 6)
    purger.close()
    assert slot.claims == 2


def test_nothing_is_released_while_a_shard_has_not_begun() -> None:
    outbox = _Outbox(1)
    _purger(outbox).finish()
    assert (outbox.released, outbox.batches, outbox.closed) == ([], 1, 1)
