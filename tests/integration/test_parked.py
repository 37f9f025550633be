"""Events that cannot be published are parked in order and do not affect other entities."""

import json
import random
from collections.abc import Iterable
from contextlib import redirect_stdout
from io import StringIO
from typing import Any

import pytest

from bridge.cli.entry_point import run
from bridge.config import load_config
from bridge.relay.factory import assemble_relay
from tests.hostile.events import Event
from tests.integration.administration import Administrator
from tests.integration.conftest import StageFactory
from tests.integration.proxy import kill_after_commits
from tests.integration.stage import TAG, Stage, event_ids, rows
from tests.services import KafkaBroker

_WAITING = 6
_LARGE = 5_000


@pytest.fixture
def administrator(kafka: KafkaBroker) -> Administrator:
    return Administrator(kafka.bootstrap_servers)


@pytest.fixture
def narrow(stage: Stage, administrator: Administrator) -> Stage:
    """A stage whose topic takes small events only."""
    administrator.create_topic(stage.topic(), {"max.message.bytes": "2000"})
    return stage


def _bridge(stage: Stage, *arguments: str, code: int = 0) -> str:
    """Run a command in this process and return its output; it must exit with `code`."""
    with redirect_stdout(StringIO()) as printed:
        ended = run(["-c", str(stage.bridge.config), *arguments])
    assert ended == code, printed.getvalue()
    return printed.getvalue()


def _dlq(stage: Stage, *arguments: str, code: int = 0) -> str:
    return _bridge(stage, "dlq", *arguments, code=code)


def _parked(stage: Stage) -> dict[str, Any]:
    """Parked entities by id."""
    found = json.loads(_dlq(stage, "list", "--json"))["orders"]["parked"]
    return {entity["persistence_id"]: entity for entity in found}


def _fix(stage: Stage, administrator: Administrator) -> None:
    administrator.set_topic(stage.topic(), "max.message.bytes", "20000")


def _catch_up(stage: Stage) -> None:
    assemble_relay(load_config(stage.bridge.config, {}), "orders", until_caught_up=True).run()


def _counts(stage: Stage) -> dict[str, int]:
    """Return the separate counts of `verify`, which must find no fault."""
    report = stage.bridge.verify()
    kinds = ("missing", "duplicated", "inverted", "unexpected", "parked", "discarded")
    return {kind: report[kind] for kind in kinds if report[kind]}


def _ids(events: Iterable[Event]) -> list[Any]:
    return [event.id for event in events]


def test_an_oversize_event_parks_only_its_own_entity(
    narrow: Stage, administrator: Administrator
) -> None:
    small, large = rows("s", 1, padding=100), rows("l", 1, padding=_LARGE)
    later, others = rows("l", 2, start=2), rows("b", 1)
    narrow.append([*small, *large, *later, *others])
    with narrow.relay() as relay:
        narrow.wait_for([*small, *others])
        parked = _parked(narrow)["l"]
        assert (parked["first"], parked["last"], parked["events"]) == (1, 3, 3)
        assert "max.message.bytes=2000" in parked["reason"]
        assert _counts(narrow) == {"parked": 3}
        assert "1 entity, 3 events" in _bridge(narrow, "status")
        letters = [json.loads(line) for line in _show(narrow, "l")]
        assert [letter["sequence_nr"] for letter in letters] == [1, 2, 3]
        assert [letter["payload"].encode() for letter in letters] == [
            event.payload for event in [*large, *later]
        ]

        said = _dlq(narrow, "replay", "l", code=_WAITING)
        assert "still parked: event 'l'/1" in said
        _fix(narrow, administrator)
        assert _dlq(narrow, "replay", "l") == "'l': released\n"
        further = rows("l", 1, start=4)
        narrow.append(further)
        narrow.wait_for([*large, *later, *further])
        relay.check_alive()
    logged = [json.loads(line) for line in relay.printed().splitlines() if '"parked"' in line]
    assert (logged[0]["level"], logged[-1]["level"]) == ("warning", "info")
    assert _counts(narrow) == {}
    narrow.judge()
    assert _dlq(narrow, "replay", "--all") == "journal orders: nothing is parked\n"


@pytest.mark.sampled
@pytest.mark.parametrize("accepts_duplicate", [False, True], ids=["corrected", "accepted"])
def test_a_reanchor_parks_no_event_that_one_of_its_topics_has(
    stage: Stage, administrator: Administrator, accepts_duplicate: bool
) -> None:
    stage.append(rows("l", 1, tags=(TAG, "audit"), padding=_LARGE))
    _catch_up(stage)
    administrator.delete_topic(stage.topic())
    administrator.create_topic(stage.topic(), {"max.message.bytes": "2000"})
    ended = stage.bridge.end_of_call("cursors", "reanchor", "--yes")
    assert (ended.code, "one of its topics has it already" in ended.err) == (6, True), ended.err
    assert _parked(stage) == {}
    if accepts_duplicate:
        _bridge(stage, "cursors", "reanchor", "--yes", "--if-unknown", "publish")
        assert list(_parked(stage)) == ["l"]
    else:
        _fix(stage, administrator)
        _bridge(stage, "cursors", "reanchor", "--yes")
        stage.judge()


def _show(stage: Stage, pid: str) -> list[str]:
    return _dlq(stage, "show", pid, "--payload", "--json").splitlines()


@pytest.mark.slow
def test_ten_poison_events_among_ten_thousand_block_only_their_entities(
    narrow: Stage, administrator: Administrator
) -> None:
    rng = random.Random(7)
    entities = [f"e{n}" for n in range(50)]
    poisoned = {pid: rng.randint(1, 190) for pid in rng.sample(entities, 10)}
    events = [
        _event(pid, nr, _LARGE if poisoned.get(pid) == nr else 0)
        for nr in range(1, 201)
        for pid in entities
    ]
    for start in range(0, len(events), 1_000):
        narrow.append(events[start : start + 1_000])
    _catch_up(narrow)
    flowing = [e for e in events if e.id[1] < poisoned.get(e.id[0], 1_000)]
    assert event_ids(narrow.records()) == _ids(flowing)
    assert {pid: e["first"] for pid, e in _parked(narrow).items()} == poisoned
    assert _counts(narrow) == {"parked": len(events) - len(flowing)}

    _fix(narrow, administrator)
    with narrow.relay():
        said = _dlq(narrow, "replay", "--all")
        assert said.count("released") == 10
    assert len(narrow.records()) == len(events)
    narrow.judge()
    assert _counts(narrow) == {}


@pytest.mark.slow
def test_a_request_without_a_relay_stays_and_the_next_one_performs_it(
    narrow: Stage, administrator: Administrator
) -> None:
    events = [*rows("l", 1, padding=_LARGE), *rows("l", 3, start=2)]
    narrow.append(events)
    _catch_up(narrow)
    _fix(narrow, administrator)
    said = _dlq(narrow, "replay", "l", "--wait", "0", code=_WAITING)
    assert "the request stays" in said
    assert _parked(narrow)["l"]["requested"] is True
    _catch_up(narrow)
    assert event_ids(narrow.records()) == _ids(events)
    assert _parked(narrow) == {}


@pytest.mark.slow
def test_a_poison_event_after_a_fixed_one_keeps_the_rest_parked(stage: Stage) -> None:
    events = rows("m", 4)
    stage.append(events)
    _spoil(stage, 1, 3)
    _catch_up(stage)
    _spoil(stage, 1, fixed=True)
    with stage.relay():
        assert "'m'/3" in _dlq(stage, "replay", "m", code=_WAITING)
        assert event_ids(stage.records()) == _ids(events[:2])
        _spoil(stage, 3, fixed=True)
        _dlq(stage, "replay", "m")
    stage.judge()
    assert _counts(stage) == {}


def test_a_discarded_event_is_counted_and_the_rest_is_published(stage: Stage) -> None:
    events = rows("m", 4)
    stage.append(events)
    _spoil(stage, 2)
    _catch_up(stage)
    _dlq(stage, "discard", "m", "3", code=2)
    with stage.relay():
        said = _dlq(stage, "discard", "m", "2", "--note", "a test order")
        assert said == "'m': released\n"
    assert event_ids(stage.records()) == _ids([events[0], *events[2:]])
    assert _counts(stage) == {"discarded": 1}
    (given_up,) = json.loads(_dlq(stage, "list", "--json"))["orders"]["discarded"]
    assert (given_up["sequence_nr"], given_up["note"]) == (2, "a test order")
    assert "'m'/2" in _dlq(stage, "list")


@pytest.mark.slow
def test_an_event_that_is_gone_from_the_journal_is_not_skipped(stage: Stage) -> None:
    events = rows("m", 3)
    stage.append(events)
    _spoil(stage, 1)
    _catch_up(stage)
    _spoil(stage, 1, fixed=True)
    with stage.connect() as connection:
        connection.execute("DELETE FROM bridge_events WHERE sequence_nr = 2")
    with stage.relay():
        assert "no longer in the journal" in _dlq(stage, "replay", "m", code=_WAITING)
        assert event_ids(stage.records()) == _ids(events[:1])
        _dlq(stage, "discard", "m", "2")
    assert event_ids(stage.records()) == _ids([events[0], events[2]])


@pytest.mark.slow
def test_kills_while_parking_and_releasing_change_nothing(
    make_stage: StageFactory, administrator: Administrator
) -> None:
    stage = make_stage(more={"relay": {"batch_max_records": 20}})
    administrator.create_topic(stage.topic(), {"max.message.bytes": "2000"})
    rng = random.Random(3)
    entities = [f"e{n}" for n in range(5)]
    poisoned = {pid: n * 40 + 5 for n, pid in enumerate(entities[:4])}
    events = [
        _event(pid, nr, _LARGE if poisoned.get(pid) == nr else 0)
        for nr in range(1, 241)
        for pid in entities
    ]
    stage.append(events)
    _kill_again_and_again(stage, rng)
    _catch_up(stage)
    assert {pid: e["first"] for pid, e in _parked(stage).items()} == poisoned
    waiting = sum(240 - nr + 1 for nr in poisoned.values())
    assert _counts(stage) == {"parked": waiting}

    _fix(stage, administrator)
    _dlq(stage, "replay", "--all", "--wait", "0", code=_WAITING)
    _kill_again_and_again(stage, rng)
    _catch_up(stage)
    assert _parked(stage) == {}
    stage.judge()
    assert _counts(stage) == {}


def _kill_again_and_again(stage: Stage, rng: random.Random) -> None:
    """Run a relay twice, killing it each time in one of its first transactions."""
    for _ in range(2):
        kill_after_commits(stage.bridge, stage.servers, rng.randint(2, 8))


def _event(pid: str, nr: int, padding: int) -> Event:
    return rows(pid, 1, start=nr, padding=padding)[0]


def _spoil(stage: Stage, *numbers: int, fixed: bool = False) -> None:
    """Give events metadata over `relay.max_metadata_bytes`, or remove it."""
    metadata = json.dumps({} if fixed else {"padding": "x" * 1_100_000})
    with stage.connect() as connection:
        connection.execute(
            "UPDATE bridge_events SET metadata = %s WHERE sequence_nr = ANY (%s)",
            [metadata, list(numbers)],
        )
