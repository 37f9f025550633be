"""Resharding with parked entities, interrupted after each transaction."""

import json
from collections.abc import Callable, Sequence
from itertools import count

import pytest

from bridge.config import load_config
from bridge.core.model.cursor import Cursor
from bridge.ops.cursors.reshard import Resharder
from bridge.records.outbound import OutboundRecord
from tests.integration.administration import Administrator
from tests.integration.conftest import StageFactory
from tests.integration.stage import Stage, rows
from tests.services import KafkaBroker

_ENTITIES = 12


class _BrokenOffError(Exception):
    pass


class _Fragile(Resharder):
    """Fails before its transaction number `limit`."""

    def __init__(self, stage: Stage, shards: int, limit: int) -> None:
        super().__init__(load_config(stage.bridge.config, {}), "orders", shards)
        self._left = limit

    def _commit(
        self,
        shard: int,
        change: Callable[[Cursor | None], Cursor],
        records: Sequence[OutboundRecord] = (),
    ) -> None:
        if self._left == 0:
            raise _BrokenOffError
        self._left -= 1
        super()._commit(shard, change, records)


def _reshard(stage: Stage, shards: int) -> int:
    """Reshard, interrupted after one transaction, then after two more, and so on."""
    for limit in count(1):
        resharder = _Fragile(stage, shards, limit)
        if resharder.plan.is_done:
            return limit
        try:
            resharder.run()
        except _BrokenOffError:
            continue
        assert resharder.plan.is_done
    raise AssertionError


def _parked(stage: Stage) -> dict[str, int]:
    found = json.loads(stage.bridge.call("dlq", "list", "--json"))["orders"]["parked"]
    return {entity["persistence_id"]: entity["events"] for entity in found}


def _relay(stage: Stage, shards: int) -> None:
    stage.set_shards(shards)
    stage.bridge.run("relay", "--until-caught-up")


@pytest.mark.slow
@pytest.mark.parametrize(("before", "after"), [(2, 3), (3, 2), (1, 6)])
def test_resharding_resumes_after_any_interruption_and_moves_parked_entities(
    make_stage: StageFactory, kafka: KafkaBroker, before: int, after: int
) -> None:
    stage = make_stage(partitions=6, more={"relay": {"shards": before}})
    administrator = Administrator(kafka.bootstrap_servers)
    administrator.create_topic(stage.topic(), {"max.message.bytes": "2000"}, partitions=6)
    good = [e for n in range(_ENTITIES) for e in rows(f"good-{n}", 3)]
    bad = [e for n in range(_ENTITIES) for e in rows(f"bad-{n}", 1, padding=5_000)]
    stage.append([*good, *bad])
    _relay(stage, before)
    parked = _parked(stage)
    assert len(parked) == _ENTITIES
    stage.append([e for n in range(_ENTITIES) for e in rows(f"good-{n}", 2, start=4)])
    assert _reshard(stage, after) > 2
    assert _parked(stage) == parked
    stage.append([e for n in range(_ENTITIES) for e in rows(f"bad-{n}", 2, start=2)])
    stage.append([e for n in range(_ENTITIES) for e in rows(f"good-{n}", 2, start=6)])
    _relay(stage, after)
    assert _parked(stage) == dict.fromkeys(parked, 3)
    administrator.set_topic(stage.topic(), "max.message.bytes", "20000")
    with stage.relay() as relay:
        stage.bridge.call("dlq", "replay", "--all")
        assert relay.terminate() == 0
    assert _parked(stage) == {}
    stage.judge()
