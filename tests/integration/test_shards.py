"""Several shards: each partition has one producer, and every event arrives once and in order."""

import json
from typing import Any

import pytest

from bridge.config import load_config
from bridge.core.model.sharding import Shard
from bridge.kafka.client.lifecycle import in_background
from bridge.relay.factory import assemble_relay
from tests.hostile.events import Event
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.conftest import StageFactory
from tests.integration.stage import Stage, rows
from tests.waiting import wait_until

_FENCED, _OPERATOR = 5, 6
_ENTITIES = 60


def _stage(make_stage: StageFactory, shards: int, **more: Any) -> Stage:
    return make_stage(partitions=4, more={"relay": {"shards": shards, **more}})


def _backlog(name: str, each: int = 20) -> list[Event]:
    return [event for n in range(_ENTITIES) for event in rows(f"{name}-{n}", each)]


def _status(stage: Stage) -> dict[str, Any]:
    [journal] = json.loads(stage.bridge.call("status", "--json"))["journals"]
    assert isinstance(journal, dict)
    return journal


def _share(stage: Stage) -> list[list[int]]:
    """Shards of each relay."""
    return sorted(relay["shards"] for relay in _status(stage)["relays"] or [])


def _wait_for_share(stage: Stage, *expected: list[int]) -> None:
    wait_until(lambda: _share(stage) == list(expected), 30, f"the relays to run {expected}")


def _wait_for_words(relay: Relay, word: str) -> None:
    wait_until(lambda: word in relay.printed(), 30, word)


def test_two_relays_share_two_shards_and_one_takes_both(make_stage: StageFactory) -> None:
    stage = _stage(make_stage, 2)
    stage.append(_backlog("a"))
    with stage.relay("first") as first, stage.relay("second") as second:
        _wait_for_share(stage, [0], [1])
        stage.append(_backlog("b"))
        first.kill()
        stage.append(_backlog("c"))
        _wait_for_share(stage, [0, 1])
        stage.wait_for(stage.stored())
        with stage.relay("third") as third:
            _wait_for_share(stage, [0], [1])
            stage.append(_backlog("d"))
            stage.wait_for(stage.stored())
            assert (second.terminate(), third.terminate()) == (0, 0)
    stage.judge()


def test_a_third_relay_of_two_shards_stands_by(make_stage: StageFactory) -> None:
    stage = _stage(make_stage, 2)
    with stage.relay("first"), stage.relay("second"), stage.relay("third"):
        _wait_for_share(stage, [], [0], [1])
        stage.append(_backlog("a"))
        stage.wait_for(stage.stored())
    stage.judge()


def test_a_shard_that_is_stuck_stops_no_other(make_stage: StageFactory) -> None:
    stage = _stage(make_stage, 2, on_poison="stop")
    stage.append(_backlog("a", 5))
    with stage.relay() as relay:
        stage.wait_for(stage.stored())
        known = stage.stored()
        [big] = rows("big", 1, padding=1_500_000)
        stage.append([big])
        _wait_for_words(relay, "shard_failed")
        later = _backlog("b", 5)
        stage.append(later)
        stage.wait_for([*known, *(e for e in later if _shard(e) != _shard(big))])
        relay.check_alive()
        assert relay.terminate() == 0


@pytest.mark.slow
def test_a_topic_that_is_gone_stops_only_the_shard_that_wrote_to_it(
    make_stage: StageFactory,
) -> None:
    stage = _stage(make_stage, 2)
    [rare] = rows("rare", 1, tags=["rare"])
    stage.append([rare, *_backlog("a", 2)])
    with stage.relay() as relay:
        stage.wait_for(stage.stored())
        Administrator(stage.servers).delete_topic(stage.topic("rare"))
        _wait_for_words(relay, "shard_failed")
        _wait_for_words(relay, "add `--if-unknown publish`")  # the relay says no more than this
        later = _backlog("b", 2)
        stage.append(later)
        stage.wait_for([event for event in later if _shard(event) != _shard(rare)])
        assert relay.terminate() == 0


def _shard(event: Event) -> int:
    return Shard.of(event.id.persistence_id, 2)


def test_a_different_shard_count_in_the_configuration_is_refused(make_stage: StageFactory) -> None:
    stage = _stage(make_stage, 2)
    stage.append(_backlog("a", 2))
    stage.bridge.run("relay", "--until-caught-up")
    stage.set_shards(1)
    with Relay(stage.bridge, "relay", "--until-caught-up") as relay:
        assert relay.wait(60) == _OPERATOR
        assert "bridge cursors reshard --shards 1" in relay.printed()


def test_resharding_is_refused_while_a_relay_ignores_the_pause(make_stage: StageFactory) -> None:
    stage = _stage(make_stage, 1)
    stage.append(_backlog("a", 1))
    config = load_config(stage.bridge.config, {})
    relay = assemble_relay(config, "orders", until_caught_up=False)  # it has no gate for pauses
    running = in_background(relay.run)
    try:
        stage.wait_for(stage.stored())  # so there is a cursor to reshard
        with Relay(stage.bridge, "cursors", "reshard", "--shards", "2") as reshard:
            assert reshard.wait(60) == _FENCED
        assert _status(stage)["pause"] is None
        assert not running.done()
    finally:
        relay.stop()
        running.result(60)


@pytest.mark.parametrize(
    "numbers",
    [(2, 4, 2), *(pytest.param(more, marks=pytest.mark.slow) for more in ((1, 2, 4), (4, 1)))],
    ids=str,
)
def test_resharding_loses_and_duplicates_nothing(
    make_stage: StageFactory, numbers: tuple[int, ...]
) -> None:
    stage = _stage(make_stage, numbers[0])
    for step, shards in enumerate(numbers):
        if step:
            stage.append(_backlog(f"before-{step}", 3))
            printed = stage.bridge.run("cursors", "reshard", "--shards", str(shards))
            assert f"set relay.shards={shards}" in printed
            stage.set_shards(shards)
        stage.append(_backlog(f"s{step}", 3))
        stage.append(
            [event for n in range(_ENTITIES) for event in rows(f"more-{n}", 1, start=step + 1)]
        )
        stage.bridge.run("relay", "--until-caught-up")
        assert len(_status(stage)["shards"]) == shards
        stage.wait_for(stage.stored())
    stage.judge()
