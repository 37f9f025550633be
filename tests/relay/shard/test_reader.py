"""A shard's topic check notices other shards and release requests."""

import threading
from collections.abc import Iterable
from dataclasses import replace
from typing import cast
from unittest.mock import Mock

import pytest

from bridge.core.model.cursor import Cursor, TopicIdentity
from bridge.core.model.parking import ReleaseRequest
from bridge.core.model.positions import GapsPosition
from bridge.core.model.rows import Page, RowKey
from bridge.core.model.sharding import Shard
from bridge.core.relay.effects import (
    CheckTopics,
    Failed,
    Outcome,
    PageRead,
    ReadPage,
    TopicsMatch,
    TopicsPending,
    Verdict,
)
from bridge.journals.ports.journal import JournalReader
from bridge.records.dead_letters import ParkingRecords
from bridge.records.encoder import RowEncoder
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames
from bridge.relay.shard.hanging_transactions import HangingTransactionDetector
from bridge.relay.shard.ports import ParkedStore, StateReaders
from bridge.relay.shard.reader import ShardOutput, ShardReader
from bridge.relay.shard.runtime import ThreadRuntime
from bridge.relay.shard.topic_catalog import TopicCatalog
from tests.core.relay.harness import committed
from tests.doubles.kafka.adapters import MemoryParkedStore, MemoryTopics
from tests.doubles.kafka.broker import MemoryBroker
from tests.doubles.kafka.open_transactions import MemoryTails

_LETTERS, _PARKED = "shop--orders--dlq", "shop--orders--parked"
_NAMES = TopicNames(app="shop", journal="orders", template="{app}.{tag}")


class _Siblings:
    """Other shards, whose cursor the reader finds."""

    def __init__(self, cursor: Cursor | None) -> None:
        self._cursor = cursor

    def any(self) -> Cursor | None:
        return self._cursor


def _reader(
    broker: MemoryBroker,
    catalog: TopicCatalog,
    parked: ParkedStore,
    sibling: Cursor | None,
    journal: object = None,
) -> ShardReader:
    facts = MemoryTopics(broker, 2).ensure([_LETTERS, _PARKED])
    parking = ParkingRecords("/shop/orders", facts[_LETTERS], facts[_PARKED], 1)
    return ShardReader(
        cast(JournalReader, journal),
        ShardOutput(RowEncoder(_NAMES, "/shop/orders", late=True), catalog, parking, 1_000_000),
        StateReaders(_Siblings(sibling), parked),
        Shard(1, 2),
        HangingTransactionDetector(MemoryTails(broker), Shard(1, 2), ThreadRuntime()),
        ThreadRuntime(),
    )


def _compared(sibling: Cursor | None, *, fresh: bool) -> Outcome[OutboundRecord]:
    """Return the outcome of a check of empty topics."""
    broker = MemoryBroker()
    catalog = TopicCatalog(MemoryTopics(broker, 2), _NAMES, "shop--", 50, 2)
    reader = _reader(broker, catalog, MemoryParkedStore(broker, _PARKED, 1), sibling)
    return reader.perform(CheckTopics(0, (), fresh))


def test_a_shard_restarts_with_the_origin_of_one_that_started_meanwhile() -> None:
    """Otherwise, with `start: now`, it would skip the rows committed in between."""
    outcome = _compared(committed(0), fresh=True)
    assert isinstance(outcome, Failed)
    assert outcome.verdict is Verdict.NEW_PRODUCER


@pytest.mark.parametrize(("sibling", "fresh"), [(None, True), (committed(0), False)])
def test_the_first_shard_and_one_with_the_shared_origin_continue(
    sibling: Cursor | None, fresh: bool
) -> None:
    assert isinstance(_compared(sibling, fresh=fresh), TopicsMatch)


class _FixedMeanwhile(MemoryTopics):
    """An operator raises a limit and requests a release just before the parked topic is read."""

    limit = 2_000

    def facts(self, names: Iterable[str]) -> dict[str, TopicFacts]:
        found = super().facts(names).items()
        return {name: replace(facts, max_message_bytes=self.limit) for name, facts in found}

    def follow(self) -> ParkedLedger:
        self.limit = 20_000
        return ParkedLedger(requests={"p": ReleaseRequest("p", "request", None, "me", "", 1)})


def test_a_release_uses_the_limits_that_were_set_before_its_request() -> None:
    broker = MemoryBroker()
    fixed = _FixedMeanwhile(broker, 2)
    topic = fixed.ensure(["shop.red"])["shop.red"]
    catalog = TopicCatalog(fixed, _NAMES, "shop--", 50, 2)
    reader = _reader(broker, catalog, cast(ParkedStore, fixed), None)
    outcome = reader.perform(CheckTopics(0, (TopicIdentity(topic.name, topic.topic_id, 2),), False))
    assert isinstance(outcome, TopicsMatch)
    assert len(outcome.requests) == 1
    assert catalog.usable([topic.name])[topic.name] == replace(topic, max_message_bytes=20_000)


class _Held(MemoryTopics):
    """Responds to other threads only when it is told to."""

    def __init__(self, broker):
        super().__init__(broker, 2)
        self.go_on, self.queries = threading.Event(), 0

    def facts(self, names):
        if threading.current_thread() is not threading.main_thread():
            self.go_on.wait(60)
        self.queries += 1
        return super().facts(names)


@pytest.mark.parametrize(("generation", "queries"), [(0, 1), (1, 2)])
def test_a_deferred_check_leaves_the_reader_free_and_still_finds_a_deleted_topic(
    generation, queries
):
    """After a restart, which begins a generation, the earlier responses do not count."""
    broker = MemoryBroker()
    held = _Held(broker)
    topic = held.ensure(["shop.red"])["shop.red"]
    catalog = TopicCatalog(held, _NAMES, "shop--", 50, 2)
    reader = _reader(broker, catalog, MemoryParkedStore(broker, _PARKED, 1), None)
    stored, held.queries = (TopicIdentity(topic.name, topic.topic_id, 2),), 0
    assert reader.perform(CheckTopics(0, stored, False, may_defer=True)) == TopicsPending()
    broker.delete_topic(topic.name)
    held.go_on.set()
    outcome = reader.perform(CheckTopics(generation, stored, False))
    assert (outcome.error.code, held.queries) == ("topic-changed", queries)


def test_a_page_with_only_repeated_rows_has_passed_them() -> None:
    """Otherwise they would be neither counted nor left behind by the cursor."""
    position = GapsPosition(1)
    page = Page((), position, position, drained=True, repeated=[RowKey("a", 1)])
    broker = MemoryBroker()
    catalog = TopicCatalog(MemoryTopics(broker, 2), _NAMES, "shop--", 50, 2)
    journal = Mock(read=lambda *_, **__: page)
    reader = _reader(broker, catalog, MemoryParkedStore(broker, _PARKED, 1), None, journal)
    read = reader.perform(ReadPage(0, position, settle=False))
    assert isinstance(read, PageRead)
    assert read.passed == 1
