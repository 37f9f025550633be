"""The relay's cache of topics."""

from dataclasses import replace

import pytest

from bridge.envelope.topic_names import TopicNames
from bridge.errors import OperatorError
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
