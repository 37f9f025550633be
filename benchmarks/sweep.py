"""``python -m benchmarks.sweep``: the cost of many entities to a relay on Cassandra.

Their published heads are written as if all events were published. A separate process loads them,
without a cache and with one, and sweeps over them once at the configured rate.
"""

import argparse
import multiprocessing
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from pathlib import Path
from urllib.parse import urlsplit

from cassandra.query import BatchStatement, BatchType
from confluent_kafka import Producer

from benchmarks.drain import peak_mb
from benchmarks.setting import JOURNAL, TAG, Setting
from bridge.config import Config, load_config
from bridge.core.model.murmur2 import partition_of
from bridge.core.model.paging import PageLimits
from bridge.core.model.published_head import PublishedHead
from bridge.core.model.sharding import Shard
from bridge.core.watermark.planner import WatermarkSettings
from bridge.core.watermark.requests import EntitiesListed, EventRange, EventsRead
from bridge.journals.cassandra.factory import table_of
from bridge.journals.cassandra.store import CassandraStore
from bridge.journals.ports.backend import Target
from bridge.journals.watermark.journal import WatermarkJournal
from bridge.kafka.admin.topic_settings import COMPACTED_TOPIC_CONFIG
from bridge.kafka.admin.topics import heads_topic_name
from bridge.kafka.factory import kafka_topics, published_heads
from bridge.logs import configure_logging
from bridge.records.published_heads import encode_head
from tests.hostile.stores import STORES
from tests.services import resolve_kafka
from tests.services.cassandra import driver

__all__: list[str] = []

_INSERT = (
    "INSERT INTO bridge_events (persistence_id, sequence_nr, last_sequence_nr, payload, tags, "
    f"timestamp_ms) VALUES (?, 1, 1, 0x7b7d, ['{TAG}'], 1700000000000)"
)
_BATCH = 100
_QUEUED = 50_000
_POLL_S = 0.005


def main() -> None:
    """Measure and print the results."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.sweep", description=__doc__)
    parser.add_argument("--entities", type=int, default=1_000_000)
    parser.add_argument("--percent", type=int, default=20, help="watermark.sweep_percent")
    options = parser.parse_args()
    with (
        tempfile.TemporaryDirectory() as folder,
        resolve_kafka().start() as kafka,
        STORES["cassandra-bridge"]() as store,
        ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as own_process,
    ):
        _fill(store.url, options.entities)
        setting = Setting(Path(folder), store.url, kafka.bootstrap_servers)
        config = setting.write_config(store.journal({}))
        _write_heads(load_config(config, {}), options.entities)
        own_process.submit(_measure, config, options.percent).result()


def _fill(url: str, entities: int) -> None:
    with driver(url) as cluster:
        session = cluster.connect(urlsplit(url).path[1:])
        insert = session.prepare(_INSERT)
        for start in range(0, entities, _BATCH):
            batch = BatchStatement(BatchType.UNLOGGED)
            for number in range(start, min(start + _BATCH, entities)):
                batch.add(insert, (f"order-{number}",))
            session.execute(batch)


def _write_heads(config: Config, entities: int) -> None:
    topic, partitions = heads_topic_name(config.app, JOURNAL), config.topics.partitions
    kafka_topics(config).create([topic], partitions, COMPACTED_TOPIC_CONFIG)
    producer = Producer({"bootstrap.servers": config.kafka.bootstrap_servers})
    head = encode_head(PublishedHead(1))
    for number in range(entities):
        key = f"order-{number}".encode()
        producer.produce(topic, head, key, partition_of(key, partitions))
        if number % _QUEUED == 0:
            producer.flush()
    producer.flush()


class _CountingStore(CassandraStore):
    listed = read_again = 0

    def entities(self, after: str) -> EntitiesListed:
        found = super().entities(after)
        self.listed += len(found.entities)
        return found

    def read(
        self, ranges: Sequence[EventRange], limits: PageLimits, *, thorough: bool
    ) -> Sequence[EventsRead]:
        self.read_again += len(ranges)
        return super().read(ranges, limits, thorough=thorough)


def _measure(path: Path, percent: int) -> None:
    configure_logging("warning")
    cache = path.with_name("cache")
    config = load_config(path, {"BRIDGE_RELAY__CACHE_DIR": str(cache)})
    heads = published_heads(config, JOURNAL, kafka_topics(config), cached=True)
    for state in ("without a cache", "with it"):
        began = time.perf_counter()
        heads.recall()
        print(f"heads recalled {state}: {time.perf_counter() - began:.1f} s, {peak_mb():.0f} MB")
        heads.close()
    print(f"the cache takes {sum(f.stat().st_size for f in cache.rglob('*')) / 2**20:.0f} MB")
    target = Target(config.app, JOURNAL, config.journals[JOURNAL])
    store = _CountingStore(target.relay, target.url, table_of(target))
    settings = WatermarkSettings(delay_ms=0, sweep_share=percent / 100)
    reader = WatermarkJournal(store, heads, PageLimits(5_000, 2**23), settings, Shard(0, 1))
    with closing(reader):
        busy_s, whole_s = _sweep(reader, store)
    print(f"one sweep: {store.listed:,} rows listed, {store.read_again} entities read")
    print(f"  {busy_s:.1f} s of {whole_s:.1f} s: {busy_s / whole_s:.1%}, {peak_mb():.0f} MB")


def _sweep(reader: WatermarkJournal, store: _CountingStore) -> tuple[float, float]:
    """Seconds in polls that swept, and from the first poll to the last."""
    position = reader.attach(None).position
    began, busy_s = time.perf_counter(), 0.0
    while True:
        asked, listed = time.perf_counter(), store.listed
        page = reader.read(position, settle=False)
        if store.listed > listed:
            busy_s += time.perf_counter() - asked
        if page.drained:
            return busy_s, time.perf_counter() - began
        position = page.end
        time.sleep(_POLL_S)


if __name__ == "__main__":
    main()
