"""What a shard has to notice of others when it compares its topics."""

from collections.abc import Iterable
from dataclasses import replace
from typing import cast

import pytest

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.parking import ReleaseRequest
from bridge.core.model.sharding import Shard
from bridge.core.relay.effects import CheckTopics, Failed, Outcome, TopicsMatch, Verdict
from bridge.envelope.dead_letters import ParkingRecords
from bridge.envelope.parked_codec import ParkedLedger
from bridge.envelope.records import OutboundRecord, RowEncoder, TopicFacts
from bridge.envelope.topic_names import TopicNames
from bridge.journals.ports.journal import JournalReader
from bridge.kafka.memory.adapters import MemoryParkedStore, MemoryTopics
from bridge.kafka.memory.broker import MemoryBroker
from bridge.kafka.memory.open_transactions import MemoryTails
from bridge.relay.shard.hanging_transactions import HangingTransactionDetector
from bridge.relay.shard.ports import ParkedStore
from bridge.relay.shard.reader import ShardReader
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard.topic_catalog import TopicCatalog
from tests.core.relay.relay_desk import committed

_LETTERS, _PARKED = "shop--orders--dlq", "shop--orders--parked"
_NAMES = TopicNames(app="shop", journal="orders", template="{app}.{tag}")


class _Siblings:
    """Shards whose cursor the lane finds when it looks."""

    def __init__(self, cursor: Cursor | None) -> None:
        self._cursor = cursor

    def any(self) -> Cursor | None:
        return self._cursor


def _lane(
    broker: MemoryBroker, catalog: TopicCatalog, parked: ParkedStore, sibling: Cursor | None
) -> ShardReader:
    facts = MemoryTopics(broker, 2).ensure([_LETTERS, _PARKED])
    return ShardReader(
        cast(JournalReader, None),
        RowEncoder(_NAMES, "/shop/orders", late=True),
        catalog,
        ParkingRecords("/shop/orders", facts[_LETTERS], facts[_PARKED], 1),
        parked,
        _Siblings(sibling),
        Shard(1, 2),
        HangingTransactionDetector(MemoryTails(broker), Shard(1, 2), ThreadRuntime()),
        1_000_000,
        ThreadRuntime(),
    )


def _compared(sibling: Cursor | None, *, fresh: bool) -> Outcome[OutboundRecord]:
    """What comes of comparing topics, none of which holds a record."""
    broker = MemoryBroker()
    catalog = TopicCatalog(MemoryTopics(broker, 2), _NAMES, "shop--", 50, 2)
    lane = _lane(broker, catalog, MemoryParkedStore(broker, _PARKED, 1), sibling)
    return lane.perform(CheckTopics(0, (), fresh))


def test_a_shard_that_was_overtaken_while_it_began_begins_anew_with_the_other() -> None:
    """Else it would leave out what became visible since, with `start: now`."""
    outcome = _compared(committed(0), fresh=True)
    assert isinstance(outcome, Failed)
    assert outcome.verdict is Verdict.NEW_PRODUCER


@pytest.mark.parametrize(("sibling", "fresh"), [(None, True), (committed(0), False)])
def test_who_is_first_or_begins_with_the_others_goes_on(
    sibling: Cursor | None, fresh: bool
) -> None:
    assert isinstance(_compared(sibling, fresh=fresh), TopicsMatch)


class _MendedMeanwhile(MemoryTopics):
    """Just before what is parked is read, an operator raises a limit and asks for a release."""

    limit = 2_000

    def facts(self, names: Iterable[str]) -> dict[str, TopicFacts]:
        found = super().facts(names).items()
        return {name: replace(facts, max_message_bytes=self.limit) for name, facts in found}

    def follow(self) -> ParkedLedger:
        self.limit = 20_000
        return ParkedLedger(requests={"p": ReleaseRequest("p", "request", None, "me", "", 1)})


def test_a_release_is_judged_by_the_limits_that_were_set_before_it_was_asked_for() -> None:
    broker = MemoryBroker()
    mended = _MendedMeanwhile(broker, 2)
    topic = mended.ensure(["shop.red"])["shop.red"]
    catalog = TopicCatalog(mended, _NAMES, "shop--", 50, 2)
    lane = _lane(broker, catalog, cast(ParkedStore, mended), None)
    outcome = lane.perform(CheckTopics(0, (TopicIdentity(topic.name, topic.topic_id, 2),), False))
    assert isinstance(outcome, TopicsMatch)
    assert len(outcome.requests) == 1
    assert catalog.usable([topic.name])[topic.name] == replace(topic, max_message_bytes=20_000)
