"""Unsendable events park their entity, and are released in order."""

from typing import Any

from bridge.core.model.parking import ParkedEntity, ParkingChange, ReleaseRequest
from bridge.core.model.positions import SequencePosition
from bridge.core.model.runs import MAX_RUNS
from bridge.core.relay.effects import (
    CheckTopics,
    Effect,
    PageRead,
    ParkedRead,
    Publish,
    ReadPage,
    ReadParked,
    RenewWitness,
    Stop,
    TopicsMatch,
    Verdict,
    WaitUntil,
    WitnessRenewed,
)
from bridge.errors import OperatorError
from tests.core.relay.harness import (
    DEAD_LETTERS,
    HOPELESS,
    TOPIC,
    Harness,
    Row,
    at,
    committed,
    failed,
    page,
    published,
    row,
)

_POISON = "it is too large"


def _harness(**changes: Any) -> Harness:
    """Return a harness whose timers never fire."""
    return Harness(idle_commit_ms=1e12, witness_period_ms=1e12, **changes)


def _parked(*runs: tuple[int, int], pid: str = "e") -> ParkedEntity:
    return ParkedEntity(pid, runs, runs[0][0], _POISON, 0)


def _request(discard: int | None = None, pid: str = "e", name: str = "r1") -> ReleaseRequest:
    return ReleaseRequest(pid, name, discard, "me", "", 0)


def _found(*rows: Row, more: bool = False, problem: str | None = None) -> ParkedRead[str]:
    """Return the journal's rows of a parked entity."""
    return ParkedRead(rows, more, problem, (TOPIC,), 1000)


class _Play:
    """Runs a relay until it is idle, with prepared responses from the journal.

    Attributes:
        pages, found, requests: the next pages, parked rows and release requests to be read.
        transactions, asked: the published transactions, and the entities that were read.
    """

    def __init__(self, harness: Harness) -> None:
        self.harness = harness
        self.pages: list[PageRead[str]] = []
        self.found: list[ParkedRead[str]] = []
        self.requests: list[ReleaseRequest] = []
        self.transactions: list[Publish[str]] = []
        self.asked: list[ParkedEntity] = []
        self._reading: Effect[str] | None = None

    def run(self) -> Stop | None:
        """Run until idle; return the `Stop` effect if the relay stops."""
        for _ in range(200):
            effect = self.harness.machine.next_effect(self.harness.now)
            match effect:
                case Stop():
                    return effect
                case Publish():
                    self._commit(effect)
                case WaitUntil():
                    if self._reading is None and not (self.pages or self.found):
                        return None
                    self._pass(effect)
                case _:
                    self._reading = effect
        raise AssertionError("it never rests")

    def ask(self, *requests: ReleaseRequest) -> Stop | None:
        """Continue, with the next topic check finding these requests."""
        self.requests = list(requests)
        self.harness.now += 2_000_000
        return self.run()

    def _commit(self, effect: Publish[str]) -> None:
        self.transactions.append(effect)
        outcome = published(effect, self.harness.now)
        for step in effect.batch.steps:
            self.harness.sent += () if step.row is None else step.row.records
        self.harness.answer(effect, outcome)

    def _pass(self, wait: WaitUntil) -> None:
        reading, self._reading = self._reading, None
        match reading:
            case None:
                self.harness.now = wait.at_ms
            case CheckTopics():
                self.harness.answer(reading, TopicsMatch(self.requests))
            case ReadParked():
                self.asked.append(reading.entity)
                self.harness.answer(reading, self.found.pop(0))
            case RenewWitness():
                self.harness.answer(reading, WitnessRenewed(reading.committed))
            case ReadPage():
                here = reading.position
                assert isinstance(here, SequencePosition)
                nothing = page(end=here.after, drained=True)
                self.harness.answer(reading, self.pages.pop(0) if self.pages else nothing)
            case _:
                raise AssertionError(reading)


def _parking(transaction: Publish[str], number: int = -1) -> ParkingChange:
    change = transaction.batch.steps[number].parking
    assert change is not None
    return change


def _waiting(harness: Harness) -> tuple[tuple[int, int], ...]:
    entity = harness.machine.accumulator.parked.get("e")
    return () if entity is None else entity.waiting


def test_events_after_a_poison_event_wait_and_other_entities_flow() -> None:
    harness = _harness().start()
    harness.read(page(row(1), row(2, problem=_POISON), row(3, "f", 1), row(4, nr=3)))
    harness.publish()
    last = harness.publish()
    assert harness.sent == ["e/1", "dlq e/2", "f/1", "dlq e/3"]
    assert _waiting(harness) == ((2, 3),)
    assert harness.machine.cursor is not None
    assert (harness.machine.cursor.position, harness.machine.cursor.rows) == (at(4), 4)
    assert DEAD_LETTERS in last.cursor.topics


def test_a_parked_entity_stays_so_for_a_relay_that_would_stop_at_a_new_one() -> None:
    harness = _harness(on_poison="stop").start(committed(5), parked=[_parked((4, 5))])
    harness.read(page(row(6), row(7, "f", 1), row(8, "f", 2, problem=_POISON)))
    harness.publish()
    assert harness.sent == ["dlq e/6", "f/1"]
    assert isinstance(harness.stopped().error, OperatorError)


def test_uncommitted_parking_is_forgotten() -> None:
    harness = _harness().start()
    harness.read(page(row(1, problem=_POISON)))
    assert _waiting(harness) == ((1, 1),)
    effect = harness.expect(Publish)
    harness.answer(effect, failed(Verdict.NEW_PRODUCER))
    assert _waiting(harness) == ()
    harness.rest()
    harness.start(committed(0, owner="me"))
    harness.read(page(row(1)))
    harness.publish()
    assert harness.sent == ["e/1"]


def test_a_journal_failure_keeps_the_committed_parked_state() -> None:
    harness = _harness().start()
    harness.read(page(row(1, problem=_POISON)))
    harness.publish()
    read = harness.expect(ReadPage)
    harness.answer(read, failed(Verdict.RETRY))
    harness.rest()
    harness.attach(1)
    harness.read(page(row(2)))
    harness.publish()
    assert harness.sent == ["dlq e/1", "dlq e/2"]


def test_a_release_moves_no_cursor_and_precedes_later_rows() -> None:
    harness = _harness().start(committed(5), parked=[_parked((4, 5))])
    play = _Play(harness)
    play.found = [_found(row(4), row(5))]
    play.pages = [page(row(6, "f", 1)), page(row(7, nr=6))]
    play.ask(_request())
    assert [(e.first, e.last) for e in play.asked] == [(4, 5)]
    assert harness.sent == ["e/4", "e/5", "f/1", "e/6"]
    (steps, *_) = [t.batch.steps for t in play.transactions]
    assert [step.position for step in steps[:2]] == [at(5), at(5)]
    assert steps[1].parking is not None
    assert steps[1].parking.answered == _request()
    assert harness.machine.cursor is not None
    assert harness.machine.cursor.rows == 7, "a released event was counted when it was parked"


def test_events_that_arrive_during_a_long_release_wait_for_it() -> None:
    harness = _harness().start(committed(5), parked=[_parked((3, 5))])
    play = _Play(harness)
    play.found = [_found(row(3), more=True), _found(row(4), row(5), row(6))]
    play.pages = [page(row(6)), page(row(7))]
    play.ask(_request())
    assert [(e.first, e.last) for e in play.asked] == [(3, 5), (4, 6)]
    assert harness.sent == ["e/3", "dlq e/6", "e/4", "e/5", "e/6", "e/7"]


def test_a_still_unsendable_event_keeps_the_rest_parked_and_completes_the_request() -> None:
    harness = _harness().start(committed(5), parked=[_parked((3, 5))])
    play = _Play(harness)
    play.found = [_found(row(3), row(4, problem="another reason"), row(5))]
    play.ask(_request())
    assert _parking(play.transactions[-1]).answered == _request()
    assert harness.sent == ["e/3"]
    assert harness.machine.accumulator.parked["e"] == ParkedEntity(
        "e", ((4, 5),), 3, "another reason", 0
    )
    play.ask(_request())
    assert len(play.asked) == 1, "a request that is answered is listed until that is visible"


def test_an_event_that_is_missing_is_not_skipped() -> None:
    harness = _harness().start(committed(5), parked=[_parked((3, 5))])
    play = _Play(harness)
    play.found = [_found(row(3), row(5), more=True)]
    play.ask(_request())
    assert harness.sent == ["e/3"]
    assert "'e'/4 is no longer in the journal" in harness.machine.accumulator.parked["e"].reason


def test_rows_that_do_not_wait_are_left_to_the_journals_own_order() -> None:
    harness = _harness().start(committed(5), parked=[_parked((3, 3), (5, 5))])
    play = _Play(harness)
    play.found = [_found(row(3), row(4), row(5))]
    play.ask(_request())
    assert harness.sent == ["e/3", "e/5"]


def test_a_page_that_the_journal_cannot_read_keeps_the_entity_parked() -> None:
    harness = _harness().start(committed(5), parked=[_parked((3, 5))])
    play = _Play(harness)
    play.found = [_found(problem="event 'e'/3 cannot be read")]
    play.ask(_request())
    assert harness.machine.accumulator.parked["e"].reason == "event 'e'/3 cannot be read"


def test_only_the_first_waiting_event_is_discarded() -> None:
    harness = _harness().start(committed(5), parked=[_parked((3, 5))])
    play = _Play(harness)
    play.found = [_found(row(3), row(4), row(5))]
    play.ask(_request(discard=4))
    assert (harness.sent, _waiting(harness)) == ([], ((3, 5),))
    play.found = [_found(row(3, problem=_POISON), row(4), row(5))]
    play.ask(_request(discard=3, name="r2"))
    assert (harness.sent, _waiting(harness)) == (["discarded e/3", "e/4", "e/5"], ())


def test_a_discard_committed_before_a_crash_continues_as_a_release() -> None:
    harness = _harness().start(committed(5), parked=[_parked((4, 5))])
    play = _Play(harness)
    play.found = [_found(row(4), row(5))]
    play.ask(_request(discard=3))
    assert (harness.sent, _waiting(harness)) == (["e/4", "e/5"], ())


def test_a_request_for_an_entity_that_is_not_parked_is_completed() -> None:
    harness = _harness().start(committed(5))
    play = _Play(harness)
    play.ask(_request())
    change = _parking(play.transactions[-1])
    assert (change.after, change.answered) == (None, _request())


def test_late_events_are_sorted_among_waiting_ones_or_marked() -> None:
    harness = _harness(on_inversion="late").start()
    play = _Play(harness)
    play.pages = [
        page(row(1, nr=1), row(2, nr=5), row(3, nr=7, problem=_POISON)),
        page(row(4, nr=9), row(5, nr=8), row(6, nr=6), row(7, nr=4, problem=_POISON)),
    ]
    play.run()
    assert harness.sent[3:] == ["dlq e/9", "dlq e/8", "e/6 late", "dlq e/4"]
    assert _waiting(harness) == ((4, 4), (7, 9))
    play.found = [_found(*(row(0, nr=nr) for nr in (4, 7, 8, 9)))]
    play.ask(_request())
    assert harness.sent[7:] == ["e/4 late", "e/7", "e/8", "e/9"]


def test_an_entity_with_any_number_of_gaps_does_not_stop_the_others() -> None:
    many = _parked(*((2 * n, 2 * n) for n in range(1, MAX_RUNS + 1)))
    harness = _harness().start(committed(5), parked=[many])
    play = _Play(harness)
    play.pages = [page(row(6, nr=5_000), row(7, nr=5_002), row(8, "f", 1))]
    assert play.run() is None
    assert harness.sent[-1] == "f/1"
    assert harness.machine.accumulator.parked["e"].count == MAX_RUNS + 2


def test_an_event_with_a_new_key_is_released_late_and_after_that_keys_earlier_events() -> None:
    harness = _harness().start(committed(5), parked=[_parked((4, 4)), _parked((2, 2), pid="f")])
    play = _Play(harness)
    play.found = [_found(row(0, "f", 4))]
    play.ask(_request())
    assert "replay that first" in harness.machine.accumulator.parked["e"].reason
    play.found = [_found(row(0, "f", 2)), _found(row(0, "f", 4))]
    play.ask(_request(pid="f", name="r2"), _request(name="r3"))
    assert [one for one in harness.sent if one.startswith("f/")] == ["f/2", "f/4 late"]


def test_a_parking_limit_or_oversized_dead_letter_stops_after_the_earlier_rows() -> None:
    one = _parked((1, 1), pid="d")
    cases: list[tuple[dict[str, Any], list[ParkedEntity], Row, str]] = [
        ({"max_parked": 1}, [one], row(1, problem=_POISON), "1 entity is parked already"),
        ({}, [], row(1, problem=HOPELESS), HOPELESS),
    ]
    for settings, parked, last, said in cases:
        harness = _harness(**settings).start(committed(5), parked=parked)
        harness.read(page(row(6, "f", 1), last))
        harness.publish()
        assert said in str(harness.stopped().error)
        assert harness.sent == ["f/1"]


def test_parked_entities_without_a_cursor_stop_the_relay() -> None:
    harness = _harness()
    harness.load_cursor(None, [_parked((1, 1))])
    assert "no cursor" in str(harness.stopped().error)


def test_a_relay_that_ends_when_caught_up_performs_requests_before() -> None:
    harness = _harness(until_caught_up=True)
    harness.load_cursor(committed(5), [_parked((4, 5))])
    harness.attach(5)
    harness.do(CheckTopics, TopicsMatch([_request()]))
    play = _Play(harness)
    play.found = [_found(row(4), more=True), _found(row(5))]
    end = play.run()
    assert end is not None
    assert end.error is None
    assert harness.sent == ["e/4", "e/5"]


def test_a_release_that_was_not_committed_is_performed_again() -> None:
    parked = [_parked((4, 5))]
    harness = _harness().start(committed(5), parked=parked)
    harness.now += 2_000_000
    harness.do(CheckTopics, TopicsMatch([_request()]))
    harness.do(ReadParked, _found(row(4), row(5)))
    harness.do(Publish, failed(Verdict.NEW_PRODUCER))
    harness.rest()
    harness.load_cursor(committed(5, owner="me"), parked)
    harness.attach(5)
    harness.do(CheckTopics, TopicsMatch([_request()]))
    harness.publish()
    play = _Play(harness)
    play.found = [_found(row(4), row(5))]
    play.run()
    assert harness.sent == ["e/4", "e/5"]


def test_an_event_that_a_topic_has_is_not_parked_and_the_hint_fits_the_cause() -> None:
    for problem, parked in [(_POISON, []), (None, [_parked((4, 5))])]:
        harness = _harness().start(committed(5), parked=parked)
        harness.read(page(row(6, problem=problem)._replace(is_partial=True)))
        error = harness.stopped().error
        assert isinstance(error, OperatorError)
        assert (harness.sent, "--if-unknown publish" in error.hint) == ([], True)
        assert error.hint.startswith("correct" if problem else "add")
