"""Offline checks: summarize the configuration and find colliding topic names."""

from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby

from bridge.admin.check_result import CheckResult, catch_errors
from bridge.config import Config, Journal, Topics
from bridge.config.security import KafkaSecurity
from bridge.core.plurals import count_of
from bridge.kafka.factory import kafka_settings, topic_names
from bridge.kafka.produce.choice import librdkafka_reason
from bridge.ops.check.schemas import check_folder
from bridge.records.topic_names import TopicNames, collision_key

__all__ = ["ABOUT", "check_configuration", "colliding_topics"]

ABOUT = "configuration"


def check_configuration(config: Config, journals: Iterable[str]) -> Iterator[CheckResult]:
    """Yield the effective settings and their problems, without connecting."""
    yield CheckResult("ok", ABOUT, f"app {config.app}, brokers {config.kafka.bootstrap_servers}")
    security = KafkaSecurity(config.kafka.properties)
    yield CheckResult("ok", ABOUT, f"Kafka protocol {security}")
    yield from (CheckResult("warning", ABOUT, w.what, w.hint) for w in security.warnings())
    yield from catch_errors(ABOUT, _publisher(config))
    for name in journals:
        journal = config.journals[name]
        install = f", install {journal.install}" if journal.install else ""
        what = (
            f"journal {name}: {journal.database}, layout {journal.layout}{install}, "
            f"ordering {_ordering(journal)}, start {journal.start}"
        )
        yield CheckResult("ok", ABOUT, what)
        yield CheckResult("ok", ABOUT, f"journal {name}: {_topics(config.topics_of(name))}")
        records = config.records_of(name)
        if records.value:
            yield CheckResult("ok", ABOUT, f"journal {name}: records in the shape of records.value")
        elif records.description != "raw":
            yield CheckResult("ok", ABOUT, f"journal {name}: records in {records.description}")
        if records.schemas:
            yield from catch_errors(ABOUT, check_folder(records.schemas))
        yield from _check_map(config.topics_of(name), topic_names(config, name))


def _publisher(config: Config) -> Iterator[CheckResult]:
    reason = librdkafka_reason(config.kafka.publisher, kafka_settings(config))
    chosen = f"librdkafka: {reason}" if reason else "bulk, bridge's own Kafka client"
    yield CheckResult("ok", ABOUT, f"publisher {chosen}")


def _topics(topics: Topics) -> str:
    complete = f", all events to {topics.all}" if topics.all else ""
    partitions = count_of(topics.partitions, "partition")
    return f"topics {topics.name}{complete}; a new one gets {partitions}"


def colliding_topics(names: Iterable[str]) -> list[tuple[str, str]]:
    """Return the pairs of topic names that differ only in ``.`` and ``_``."""
    ordered = sorted(set(names), key=lambda name: (collision_key(name), name))
    groups = [list(group) for _, group in groupby(ordered, key=collision_key)]
    return [(group[0], other) for group in groups for other in group[1:]]


def _ordering(journal: Journal) -> str:
    if journal.ordering != "auto":
        return journal.ordering
    if "change_stream" in journal.backend.orderings:
        return "change_stream if the server has one, else watermark"
    return journal.effective_ordering


def _check_map(topics: Topics, names: TopicNames) -> Iterator[CheckResult]:
    mapping = topics.map
    named = [*mapping.values(), *([topics.all] if topics.all else [])]
    for first, other in colliding_topics(named):
        what = f"topics {first} and {other} differ only in '.' and '_': brokers refuse that"
        yield CheckResult("error", ABOUT, what, "rename one of them under topics.map or topics.all")
    for topic, tags in _by_topic(mapping).items():
        if len(tags) > 1:
            what = f"tags {', '.join(map(repr, tags))} share topic {topic}"
            yield CheckResult("warning", ABOUT, what, "map each to its own topic, unless intended")
    for tag in mapping:
        if names.of_tag(tag) is None:
            what = f"topics.map names tag {tag!r}, which is not relayed"
            yield CheckResult("warning", ABOUT, what, "see topics.include and topics.exclude")


def _by_topic(mapping: Mapping[str, str]) -> dict[str, list[str]]:
    found: dict[str, list[str]] = {}
    for tag, topic in mapping.items():
        found.setdefault(topic, []).append(tag)
    return found
