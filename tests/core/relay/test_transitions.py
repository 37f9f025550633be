"""The relay's transition table, and that the machine changes phase only through it."""

from collections.abc import Iterator
from itertools import product

import pytest

from bridge.core.relay import machine
from bridge.core.relay.effects import (
    AttachJournal,
    CheckTopics,
    ConfirmFencing,
    Opened,
    OpenPublisher,
    Publish,
    ReadCursor,
    ReadPage,
    Verdict,
)
from bridge.core.relay.machine import (
    TRANSITIONS,
    IllegalTransitionError,
    Phase,
    PhaseEvent,
    next_phase,
)
from tests.core.relay.harness import Harness, failed, go_to

_STARTUP_EFFECTS = (OpenPublisher, ReadCursor, AttachJournal, CheckTopics, Publish)


def _reachable(start: Phase, without: Phase | None = None) -> set[Phase]:
    found = {start}
    for _ in Phase:
        found |= {after for phase in found for after in TRANSITIONS[phase].values()} - {without}
    return found


def test_every_phase_is_reachable_and_can_stop() -> None:
    assert _reachable(Phase.OPENING) == set(Phase)
    assert {next_phase(phase, PhaseEvent.STOP) for phase in Phase} == {Phase.STOPPED}
    assert _reachable(Phase.STOPPED) == {Phase.STOPPED}


@pytest.mark.parametrize("required", [Phase.LOADING_CURSOR, Phase.ATTACHING])
def test_a_new_producer_never_publishes_without_these_phases(required: Phase) -> None:
    assert not _reachable(Phase.OPENING, without=required) & {Phase.CLAIMING, Phase.RUNNING}


def test_a_possibly_fenced_producer_is_never_used_again() -> None:
    assert _reachable(Phase.CHECKING_FENCE, without=Phase.OPENING) == {
        Phase.CHECKING_FENCE,
        Phase.STOPPED,
    }


def test_every_move_that_is_not_in_the_table_raises() -> None:
    for phase, event in product(Phase, PhaseEvent):
        if event not in TRANSITIONS[phase]:
            with pytest.raises(IllegalTransitionError, match=f"{event.name} .* {phase.name}"):
                next_phase(phase, event)


def test_the_machine_obeys_the_table(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "TRANSITIONS", {**TRANSITIONS, Phase.OPENING: {}})
    harness = Harness()
    with pytest.raises(IllegalTransitionError):
        harness.do(OpenPublisher, Opened())
    assert harness.machine.phase is Phase.OPENING


def test_the_phase_cannot_be_assigned() -> None:
    with pytest.raises(AttributeError):
        Harness().machine.phase = Phase.RUNNING  # type: ignore[misc]


def _in_every_phase() -> Iterator[tuple[Harness, type]]:
    for kind in _STARTUP_EFFECTS:
        harness = Harness()
        go_to(harness, kind)
        yield harness, kind
    yield Harness().start(), ReadPage
    fenced = Harness()
    fenced.do(OpenPublisher, failed(Verdict.FENCED))
    fenced.rest()
    yield fenced, ConfirmFencing


@pytest.mark.parametrize("verdict", Verdict)
def test_the_table_covers_every_failure_in_every_phase(verdict: Verdict) -> None:
    phases = set()
    for harness, kind in _in_every_phase():
        phases.add(harness.machine.phase)
        harness.do(kind, failed(verdict))
    assert phases == set(Phase) - {Phase.STOPPED}
