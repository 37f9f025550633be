"""Builds Kafka adapters from the configuration. A `settings` argument overrides the cluster."""

import json
from collections.abc import Mapping, Sequence
from functools import partial

from bridge.config import Config
from bridge.core.model.cursor import Routing
from bridge.core.model.partitioners import KEY_HASHES
from bridge.errors import OperatorError
from bridge.kafka.admin.topic_settings import TopicDefaults
from bridge.kafka.admin.topics import (
    KafkaTopics,
    cursor_topic_name,
    heads_topic_name,
    parked_topic_name,
)
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.consume.membership import GroupInspector, relay_group_name
from bridge.kafka.state.cursors import KafkaCursorStore
from bridge.kafka.state.heads import KafkaHeads
from bridge.kafka.state.parked import KafkaParkedStore
from bridge.kafka.state.pauses import KafkaPauses
from bridge.layouts import FixedTags, Layout, TagColumn, TagTable
from bridge.records.cut_over import CutOver
from bridge.records.parked_codec import ParkedLedger
from bridge.records.topic_facts import TopicFacts
from bridge.records.topic_names import TopicNames

__all__ = [
    "cursor_store",
    "cut_over_of",
    "kafka_settings",
    "kafka_topics",
    "literal_tags",
    "parked_store",
    "pause_store",
    "published_heads",
    "read_parked",
    "relay_group",
    "routing_of",
    "topic_defaults",
    "topic_names",
]


def kafka_settings(config: Config) -> KafkaSettings:
    """Return the configured connection settings."""
    return KafkaSettings(config.kafka.bootstrap_servers, config.kafka.properties)


def kafka_topics(config: Config) -> KafkaTopics:
    """Return topic administration with the configured defaults."""
    return KafkaTopics(kafka_settings(config), topic_defaults(config))


def topic_defaults(config: Config) -> TopicDefaults:
    """Return the configured way to create topics."""
    topics = config.topics
    return TopicDefaults(
        topics.partitions, topics.replication_factor, topics.config, topics.create, topics.compacted
    )


def cursor_store(
    config: Config, journal: str, shard: int, settings: KafkaSettings | None = None
) -> KafkaCursorStore:
    """Return the reader of a shard's cursors."""
    topic = cursor_topic_name(config.app, journal)
    return KafkaCursorStore(settings or kafka_settings(config), topic, shard)


def parked_store(
    config: Config, journal: str, shard: int, settings: KafkaSettings | None = None
) -> KafkaParkedStore:
    """Return the reader of a shard's parked entities; the topic must exist."""
    topic = parked_topic_name(config.app, journal)
    return KafkaParkedStore(settings or kafka_settings(config), topic, shard)


def pause_store(config: Config, journal: str) -> KafkaPauses:
    """Return the store of a journal's pauses."""
    topic = parked_topic_name(config.app, journal)
    return KafkaPauses(kafka_settings(config), kafka_topics(config), topic)


def read_parked(
    config: Config, journal: str, topics: KafkaTopics, settings: KafkaSettings | None = None
) -> ParkedLedger:
    """Read the parked entities of all shards; empty if the topic does not exist yet.

    Raises:
        BridgeError: the brokers cannot be queried, or the topic cannot be read.
    """
    whole = ParkedLedger()
    name = parked_topic_name(config.app, journal)
    for shard in range(topics.partition_count(name)):
        whole.add(parked_store(config, journal, shard, settings).read())
    return whole


def published_heads(
    config: Config,
    journal: str,
    topics: KafkaTopics,
    shard: int = 0,
    shards: int = 1,
    settings: KafkaSettings | None = None,
    *,
    cached: bool = False,
) -> KafkaHeads:
    """Return the reader of a shard's published heads; by default, of all entities.

    Args:
        cached: keep the cache in ``relay.cache_dir``.
    """
    name = heads_topic_name(config.app, journal)
    folder = config.relay.cache_dir if cached else None
    cache = folder and folder / f"{name}-{shard}-of-{shards}"
    facts = partial(_heads_topic, topics, name)
    return KafkaHeads(settings or kafka_settings(config), facts, shard, shards, cache)


def _heads_topic(topics: KafkaTopics, name: str) -> TopicFacts:
    found = topics.facts([name]).get(name)
    if found is None:
        raise OperatorError(
            f"topic {name} is gone, and with it the published head of each entity",
            "restore it; without it every event would be published again",
            code="state-lost",
        )
    return found


def relay_group(config: Config, journal: str) -> GroupInspector:
    """Return a read-only view of a journal's relay group."""
    return GroupInspector(kafka_settings(config), relay_group_name(config.app, journal))


def cut_over_of(config: Config, journal: str, notes: Mapping[str, bytes]) -> CutOver | None:
    """Return the journal's cut-over from Debezium, or an empty one if it replaces a poller.

    Either way, its topics may hold the records of other producers.
    """
    shared = CutOver({}, (), finished=True) if config.journals[journal].replaces_poller else None
    return CutOver.from_notes(notes) or shared


def topic_names(config: Config, journal: str) -> TopicNames:
    """Return a journal's mapping from tags to topics."""
    others = [_own_names(config, name) for name in config.journals if name != journal]
    return _own_names(config, journal, others)


def literal_tags(config: Config, journal: str) -> tuple[str, ...]:
    """Return the tags that the configuration names without a wildcard."""
    topics = config.topics_of(journal)
    return (*(tag for tag in topics.include if not set(tag) & set("*?[")), *topics.map)


def _own_names(config: Config, journal: str, others: Sequence[TopicNames] = ()) -> TopicNames:
    topics = config.topics_of(journal)
    return TopicNames(
        app=config.app,
        journal=journal,
        template=topics.name,
        include=topics.include,
        exclude=topics.exclude,
        mapping=dict(topics.map),
        mapped_only=topics.mapped_only,
        everything=topics.all,
        others=others,
        key_hash=KEY_HASHES[topics.partitioner],
        may_hold_foreign_records=config.journals[journal].replaces_poller,
        compacted=topics.compacted,
    )


def routing_of(config: Config, journal: str) -> Routing:
    """Return a journal's routing as cursors store it."""
    topics = config.topics_of(journal)
    template = topics.name.replace("{app}", config.app).replace("{journal}", journal)
    columns = _routing_columns(config.journals[journal].effective_layout)
    if topics.partitioner != "murmur2":  # cursors of earlier versions imply that one
        columns += f", partitioner {topics.partitioner}"
    mapping = tuple(sorted(topics.map.items()))
    return Routing(template, mapping, topics.all, columns, config.records_of(journal).description)


def _routing_columns(layout: Layout) -> str:
    """Describe the columns that route. Cursors hold this string, so its wording must not change."""
    if layout.is_own:
        return "layout bridge"
    match layout.tags:
        case FixedTags(fixed):
            tags = json.dumps(sorted(fixed))
        case TagTable(table, column, _):
            tags = f"{table}.{column}"
        case TagColumn(column, kind, path, prefixes):
            tags = f"{'.'.join((*prefixes, column))} {path or kind}"
    return f"id {'/'.join(layout.persistence_id)}, number {layout.sequence_nr or '-'}, tags {tags}"
