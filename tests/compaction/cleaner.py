"""Makes a real broker's log cleaner work at once."""

from confluent_kafka import Producer

from tests.hostile.consumer import TopicReader
from tests.integration.administration import Administrator
from tests.waiting import wait_until

LAG = "min.compaction.lag.ms"
EAGER = {
    LAG: "3600000",
    "segment.ms": "200",
    "delete.retention.ms": "0",
    "min.cleanable.dirty.ratio": "0",
}
"""Only the lag holds the cleaner back, which fixes a tombstone's end when it first sees it."""

COMPACTED = {"compacted": ["*"], "config": EAGER}
"""The section `topics`."""


def compact(servers, topic, partitions=1):
    """Wait until each key has at most one record, and all tombstones have gone."""
    admin, reader = Administrator(servers), TopicReader(servers, topic)
    producer = Producer({"bootstrap.servers": servers, "transactional.id": topic, "log_level": 0})
    producer.init_transactions(60)

    def is_compact():
        producer.begin_transaction()  # only a write rolls a segment
        for partition in range(partitions):
            producer.produce(topic, b"", b"aborted", partition)
        producer.flush(60)
        producer.abort_transaction(60)
        records = list(reader.read())
        return len({one.key for one in records if one.value is not None}) == len(records)

    admin.set_topic(topic, LAG, "0")
    wait_until(is_compact, 120, "the topic is compacted")
    admin.set_topic(topic, LAG, EAGER[LAG])
