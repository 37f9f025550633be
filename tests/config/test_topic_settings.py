"""`topics.config`, `topics.create` and `records`."""

import pytest

from bridge.errors import ConfigError
from tests.config.build import SOUND, load_text


def test_numbers_and_booleans_are_spelled_as_kafka_reads_them(tmp_path):
    settings = "retention.ms: 6.048e+08, retention.bytes: -1, preallocate: true, a.ratio: 0.5"
    environ = {"BRIDGE_TOPICS__CONFIG__SEGMENT_MS": "1000", "BRIDGE_TOPICS__CREATE": "false"}
    topics = load_text(tmp_path, f"{SOUND}topics: {{config: {{{settings}}}}}", environ).topics
    assert topics.create is False
    assert topics.config == {
        "retention.ms": "604800000",  # Helm prints large integers with an exponent
        "retention.bytes": "-1",
        "preallocate": "true",
        "a.ratio": "0.5",
        "segment.ms": "1000",
    }


@pytest.mark.parametrize(
    ("section", "message"),
    [
        ("topics: {config: {cleanup.policy: 'compact,delete'}}", "cleanup.policy .*must be delete"),
        ("topics: {config: {partitions: 3}}", "use topics.partitions"),
        ("topics: {config: {replication.factor: 3}}", "use topics.replication_factor"),
        ("topics: {config: {Retention MS: 3}}", "not the name of a topic setting"),
        ("topics: {config: {retention: {ms: 3}}}", "topics.config.retention .*got a mapping"),
        ("topics: {config: {retention.ms: }}", "got nothing"),
        ("topics: {create: 'no'}", "expected true or false"),
        ("records: {timestamp: published}", "expected 'auto', 'event' or 'publish'"),
    ],
)
def test_mistakes_are_named(tmp_path, section, message):
    with pytest.raises(ConfigError, match=message):
        load_text(tmp_path, SOUND + section)


@pytest.mark.parametrize(
    ("own", "top", "expected"),
    [
        ("", "", "auto"),
        ("{}", "publish", "publish"),
        ("{timestamp: event}", "publish", "event"),
        ("{timestamp: publish}", "event", "publish"),
    ],
)
def test_a_journal_overrides_the_top_level_records(tmp_path, own, top, expected):
    text = f"{SOUND}    records: {own}\n" + (f"records: {{timestamp: {top}}}" if top else "")
    assert load_text(tmp_path, text).records_of("orders").timestamp == expected
