"""The relay's cache of topics."""

from dataclasses import replace

import pytest

from bridge.errors import OperatorError
from bridge.records.topic_names import TopicNames
from bridge.relay.shard.topic_catalog import TopicCatalog
from tests.doubles.kafka.adapters import MemoryTopics
from tests.doubles.kafka.broker import MemoryBroker


def test_a_grown_topic_keeps_its_known_count_after_the_journal_is_reattached():
    broker, names = MemoryBroker(), TopicNames(app="a", journal="j", template="a.{tag}")
    catalog = TopicCatalog(MemoryTopics(broker, 2), names, "a--", 10)
    catalog.usable(["a.t"])
    stored, topic = catalog.identities(["a.t"]), broker.topics()["a.t"]
    topic.facts = replace(topic.facts, partitions=4)
    catalog.forget()
    assert catalog.usable(["a.t"])["a.t"].partitions == 2
    with pytest.raises(OperatorError, match="has 4 partitions, the cursor knows 2"):
        catalog.check(stored, fresh=False)


def test_new_topics_are_created_together_and_a_refused_one_holds_up_no_other(monkeypatch):
    topics, calls = MemoryTopics(MemoryBroker(), 2), []
    ensure = topics.ensure
    monkeypatch.setattr(topics, "ensure", lambda names: calls.append(names) or ensure(names))
    names = TopicNames(app="a", journal="j", template="a.{tag}")
    catalog = TopicCatalog(topics, names, "a--", 402)
    assert len(catalog.usable_together([(f"a.t{n}",) for n in range(200)])) == 200
    assert len(calls) == 1

    lists = [("a.x.y",), *((f"a.u{n}",) for n in range(200)), ("a.x_y",), ("a.v", "a.w")]
    found = catalog.usable_together(lists)
    refused = {name for name, facts in found.items() if isinstance(facts, str)}
    assert refused == {"a.x_y", "a.v", "a.w"}
    assert len(calls) < 20
