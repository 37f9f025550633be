"""Invalid configurations: each case is a change to a valid file and the expected error."""

from pathlib import Path

import pytest

from bridge.config.properties import REFUSED
from bridge.errors import ConfigError
from tests.config.build import SOUND, load_text

JOURNAL = "url: postgresql://bridge@localhost/shop"
SERVERS = "bootstrap_servers: localhost:9092"
LAYOUT = "layout: actor-ts"
END = "layout: actor-ts\n"

# (original text, replacement, parts of the message)
CASES = [
    ("app: shop", "app: Shop", ["app (bridge.yaml line 1)", "not a valid name"]),
    ("app: shop", "app: 5", ["app (bridge.yaml line 1)", "expected text", "number 5"]),
    ("app: shop", "app: a--b", ["app", "not a valid name"]),
    ("app: shop", "app: " + "a" * 64, ["app", "at most 63"]),
    ("app: shop\n", "", ["app: is required"]),
    ("app: shop", "app: shop\napp: shop", ["line 2", "duplicate key, first on line 1"]),
    ("app: shop", "app: !secret shop", ["app", "YAML tags"]),
    ("app: shop", "app: *other", ["line 1", "not YAML"]),
    ("app: shop", "app: [", ["not YAML"]),
    ("kafka:", "kafk:", ["kafk (bridge.yaml line 2)", "did you mean kafka?", "kafka: is required"]),
    ("bootstrap_servers", "bootstrap.server", ["unknown key", "did you mean bootstrap_servers?"]),
    (SERVERS, "bootstrap_servers: 'a b'", ["kafka.bootstrap_servers", "host:port"]),
    (SERVERS, "bootstrap_servers: h:70000", ["kafka.bootstrap_servers", "host:port"]),
    ("  orders:", "  Orders_1:", ["journals.Orders_1", "not a valid name"]),
    (LAYOUT, "layout: actor", ["journals.orders.layout", "'pekko-jdbc', ", "got actor"]),
    (f"    {LAYOUT}\n", "", ["journals.orders.layout", "is required"]),
    (LAYOUT, "layout: actor-ts\n    tabel: outbox", ["tabel", "line 8", "did you mean table?"]),
    (LAYOUT, "layout: actor-ts\n    table: ''", ["journals.orders.table", "SQL name"]),
    (LAYOUT, "layout: actor-ts\n    schema: " + "ä" * 32, ["journals.orders.schema", "63 bytes"]),
    (LAYOUT, "layout: bridge\n    install: outbox", ["journals.orders.install", "absent"]),
    (LAYOUT, "layout: actor-ts\n    ordering: sequence", ["orders.ordering", "PostgreSQL"]),
    (
        LAYOUT,
        "layout: actor-ts\n    ordering: wal\n    install: outbox",
        ["orders.install", "adds nothing to the table"],
    ),
    (LAYOUT, "layout: akka-jdbc\n    ordering: wal", ["orders.ordering", "in the journal's table"]),
    (LAYOUT, "layout: actor-ts\n    ordering: gaps", ["orders.ordering", "install none"]),
    (LAYOUT, "layout: actor-ts\n    install: none", ["orders.install", "a rising id: use outbox"]),
    (LAYOUT, "layout: marten\n    install: none", ["orders.install", "not safe", "use outbox"]),
    (LAYOUT, "layout: akka-jdbc\n    install: none\n    ordering: snapshot", ["install", "outbox"]),
    (
        LAYOUT,
        "layout: debezium-outbox\n    install: columns",
        ["orders.install", "needs a sequence_nr"],
    ),
    (LAYOUT, "layout: custom", ["columns.persistence_id", "columns.payload", "tags_column"]),
    (LAYOUT, "layout: bridge\n    columns: {id: n}", ["orders.columns", "must be absent"]),
    (LAYOUT, "layout: marten\n    columns: {ids: n}", ["columns.ids", "did you mean"]),
    (LAYOUT, "layout: marten\n    columns: {tags_path: $.a}", ["tags_path", "tags_column"]),
    (LAYOUT, "layout: marten\n    columns: {tags_path: a.b}", ["tags_path", "valid JSON path"]),
    (LAYOUT, "layout: bridge\n    outbox_retention_ms: 5", ["outbox_retention_ms", "copy table"]),
    (LAYOUT, "layout: marten\n    trigger: statement", ["orders.trigger", "row"]),
    (
        LAYOUT,
        "layout: actor-ts\n    durability: weak",
        ["orders.durability", "flushed, synchronous, or"],
    ),
    (LAYOUT, "layout: actor-ts\n    durability: {standbys: 0}", ["orders.durability", "1 to 100"]),
    (LAYOUT, "layout: actor-ts\n    source: a b", ["orders.source", "URI reference"]),
    (LAYOUT, "layout: actor-ts\n    on_inversion: go", ["orders.on_inversion", "'stop' or 'late'"]),
    (LAYOUT, "layout: actor-ts\n    url_file: /x", ["journals.orders", "both are given"]),
    (f"    {JOURNAL}\n", "", ["journals.orders", "neither is given"]),
    (JOURNAL, "url_file: /no/such", ["url_file", "No such file"]),
    (JOURNAL, "url: redis://h/db", ["journals.orders.url", "mysql://", "postgresql://"]),
    (JOURNAL, "url: generic+cassandra://h/db", ["journals.orders.url", "supported"]),
    (JOURNAL, "url: mssql+pyodbc://h/db", ["orders.layout", "is not read"]),
    (JOURNAL, "url: mysql+asyncmy://h/db", ["journals.orders.url", "supported"]),
    (JOURNAL, "url: mariadb://h", ["journals.orders.url", "names no database"]),
    (JOURNAL, "url: mysql://u:p@ss@h/db", ["journals.orders.url", "percent-encode"]),
    (JOURNAL, "url: mysql://h/db\n    install: columns", ["orders.install", "outbox"]),
    (JOURNAL, "url: mysql://h/db\n    ordering: snapshot", ["orders.ordering", "auto or gaps"]),
    (
        JOURNAL,
        "url: mysql://h/db\n    ordering: binlog\n    install: outbox",
        ["orders.install", "adds nothing"],
    ),
    (
        f"{JOURNAL}\n    {LAYOUT}",
        "url: mysql://h/db\n    ordering: binlog\n    layout: pekko-jdbc",
        ["orders.ordering", "binlog needs the tags in the journal's table"],
    ),
    (
        f"{JOURNAL}\n    {LAYOUT}",
        "url: mysql://h/db\n    ordering: binlog\n    layout: cap\n    table: outbox_*",
        ["orders.table", "must name one table"],
    ),
    (JOURNAL, "url: mysql://h/db\n    schema: s", ["orders.schema", "no schemas"]),
    (
        JOURNAL,
        "url: mysql://h/db\n    durability: {standbys: 1}",
        ["durability", "cannot wait for standbys"],
    ),
    (JOURNAL, "url: postgresql://h", ["journals.orders.url", "names no database"]),
    (JOURNAL, "url: postgresql://u:p@ss@h/db", ["journals.orders.url", "percent-encode"]),
    (JOURNAL, "url: 'postgresql://u:p/w@h/db'", ["journals.orders.url", "percent-encode"]),
    (JOURNAL, "url: cassandra://h", ["journals.orders.url", "names no keyspace"]),
    (JOURNAL, "url: cassandra://h/k\n    install: outbox", ["orders.install", "must be absent"]),
    (JOURNAL, "url: cassandra://h/k\n    start: now", ["orders.start", "not possible"]),
    (JOURNAL, "url: cassandra://h/k\n    ordering: gaps", ["orders.ordering", "watermark"]),
    (JOURNAL, "url: cassandra://h/k\n    schema: s", ["orders.schema", "keyspace"]),
    (JOURNAL, "url: cassandra://h/k\n    durability: {standbys: 1}", ["durability", "flushed"]),
    (JOURNAL, "url: dynamodb://eu-west-1", ["journals.orders.url", "names no table"]),
    (JOURNAL, "url: s3://shop", ["journals.orders.url", "names no prefix"]),
    (JOURNAL, "url: s3://key:secret@shop/orders", ["journals.orders.url", "credentials"]),
    (JOURNAL, "url: s3://shop/orders", ["orders.layout", "on object storage: use bridge"]),
    (JOURNAL, "url: dynamodb://key:secret@eu-west-1/t", ["journals.orders.url", "credentials"]),
    (JOURNAL, "url: dynamodb://eu-west-1/t\n    table: t", ["orders.table", "the url names"]),
    (JOURNAL, "url: dynamodb://eu-west-1/t\n    schema: s", ["orders.schema", "no schemas"]),
    (JOURNAL, "url: mongodb://h:1,h:2", ["journals.orders.url", "names no database"]),
    (JOURNAL, "url: cassandra://h/k\n    ordering: change_stream", ["ordering", "not possible"]),
    (JOURNAL, "url: mongodb://h:x/db", ["journals.orders.url", "port"]),
    (JOURNAL, "url: mongodb://h/db\n    start: now", ["orders.start", "not possible"]),
    (JOURNAL, "url: mongodb://h/db\n    schema: s", ["orders.schema", "database"]),
    (JOURNAL, "url: mongodb://h/db\n    watermark: {partition_size: 5}", ["partition_size"]),
    (JOURNAL, "url: sqlite:///f\n    accept_risks: all", ["orders.accept_risks", "short-binlog"]),
    (JOURNAL, "url: cassandra://h/k\n    table: t", ["orders.metadata_table", "is required"]),
    (JOURNAL, "url: mongodb://h/db\n    index_table: t", ["orders.index_table", "absent"]),
    (JOURNAL, "url: sqlite:///f\n    metadata_table: t", ["orders.metadata_table", "absent"]),
    (LAYOUT, "layout: bridge\n    watermark: {sweep_percent: 5}", ["watermark", "remove it"]),
    (LAYOUT, "layout: bridge\n    watermark: {hole_timeout_ms: 5}", ["hole_timeout_ms", "less"]),
    (LAYOUT, "layout: bridge\n    watermark: {reconcile_period_ms: 5}", ["reconcile", "delay_ms"]),
    (LAYOUT, "layout: bridge\n    watermark: {backtrack_window_ms: 5}", ["backtrack", "gaps"]),
    (JOURNAL, "url: 'sqlite://'", ["journals.orders.url", "must name a file"]),
    (JOURNAL, "url: sqlite:///f\n    install: columns", ["orders.install", "outbox"]),
    (JOURNAL, "url: sqlite:///f\n    ordering: snapshot", ["orders.ordering", "sequence"]),
    (JOURNAL, "url: sqlite:///f\n    schema: s", ["orders.schema", "no schemas"]),
    (
        JOURNAL,
        "url: sqlite:///f\n    durability: {standbys: 1}",
        ["durability", "cannot wait for standbys"],
    ),
    (END, END + "tag_topics: {}", ["tag_topics", "unknown key"]),
    (END, END + "topic: {}", ["topic (bridge.yaml line 8)", "did you mean topics?"]),
    (END, END + "poll_interval_ms: 5", ["did you mean relay.poll_interval_ms?"]),
    (END, END + "relay: 5", ["relay", "expected a mapping of keys, got the number 5"]),
    (END, END + "topics: {include: }", ["topics.include", "expected a list, got nothing"]),
    (END, END + "relay: {<<: 5}", ["relay", "<< takes other mappings"]),
    (END, END + "relay: &self {<<: *self}", ["relay", "<< takes other mappings"]),
    (LAYOUT, "layout: actor-ts\n    source: /{tenant}/x", ["orders.source", "{app} and {journal}"]),
    (LAYOUT, "layout: actor-ts\n    source: /{}", ["orders.source", "unknown placeholder"]),
    (LAYOUT, "layout: actor-ts\n    source: /{app.x}", ["orders.source", "unknown placeholder"]),
    (LAYOUT, "layout: actor-ts\n    source: /{app:d}", ["orders.source", "unknown placeholder"]),
    (LAYOUT, "layout: actor-ts\n    source: /a}", ["orders.source", "unmatched brace"]),
    (LAYOUT, "layout: marten\n    columns: {tags: ''}", ["columns.tags", "empty tag"]),
    (JOURNAL, "url: /run/secrets/url", ["orders.url", "use url_file"]),
    (JOURNAL, "url_file: postgresql://h/db", ["orders.url_file", "use url"]),
    (JOURNAL, "url: postgresql://a:1,b:x/db", ["orders.url", "port"]),
    (JOURNAL, "url: cassandra://a:1,b:2/k", ["orders.url", "host,host:port"]),
    (JOURNAL, "url: postgresql://u:100%@h/db", ["orders.url", "write %25"]),
    (JOURNAL, "url: postgresql://u:a%00@h/db", ["orders.url", "no valid escape"]),
    (LAYOUT, "layout: bridge\n    table: t", ["orders.table", "must be bridge_events"]),
    ("    layout", "\tlayout", ["line 7", "found a tab"]),
    ("app: shop", "app:\u00a0shop", ["no-break space"]),
    ("app: shop", "app: '{shöp}'", ["configuration: app (bridge.yaml line 1)"]),
    (JOURNAL, "url: mysql://a,b/db", ["orders.url", "several hosts"]),
    (SERVERS, "bootstrap_servers: []", ["kafka.bootstrap_servers", "host:port"]),
    (
        END,
        END + 'relay: {batch_max_records: "lots"}',
        ["batch_max_records", "whole number", "text"],
    ),
    (END, END + 'relay: {batch_max_records: "500"}', ["batch_max_records", "without quotes"]),
    (END, END + "relay: {batch_max_bytes: 10.5}", ["batch_max_bytes", "number 10.5"]),
    (END, END + "relay: {batch_max_bytes: 1_000_000}", ["batch_max_bytes", "whole number"]),
    (END, END + "relay: {batch_max_bytes: 1023}", ["batch_max_bytes", "at least 1024, got 1023"]),
    (END, END + "relay: {poll_interval_ms: 0}", ["poll_interval_ms", "at least 1, got 0"]),
    (END, END + "relay: {poll_interval_ms: true}", ["poll_interval_ms", "got true"]),
    (END, END + "relay: {transaction_max_ms: 10001}", ["transaction_max_ms", "at most 10000"]),
    (END, END + "relay: {on_poison: skip}", ["on_poison", "expected 'park' or 'stop'"]),
    (END, END + "topics: {partitions: 08}", ["topics.partitions", "leading zeros"]),
    (END, END + "topics: {replication_factor: 0}", ["replication_factor", "-1"]),
    (END, END + "topics: {include: 5}", ["topics.include", "expected a list, got the number 5"]),
    (END, END + "topics: {include: [1e3]}", ["topics.include.0", "expected text"]),
    (END, END + "topics: {name: shop.all}", ["topics.name", "{tag} exactly once"]),
    (END, END + "topics: {name: '{app}.{tga}'}", ["topics.name", "unknown placeholder {tga}"]),
    (END, END + "topics: {name: '{app}--{tag}'}", ["topics.name", "'--'"]),
    (END, END + "topics: {name: '{app}/{tag}'}", ["topics.name", "may hold only"]),
    (END, END + "topics: {name: '{app}.{tag'}", ["topics.name", "may hold only"]),
    (END, END + "topics: {name: '__{tag}'}", ["topics.name", "'__'"]),
    (END, END + f"topics: {{name: '{'x' * 151}{{tag}}'}}", ["topics.name", "more than 150"]),
    (END, END + "topics: {map: {a: shop--x}}", ["topics.map.a", "internal"]),
    (END, END + "topics: {map: {a: 'b c'}}", ["topics.map.a", "not a topic name"]),
    (END, END + "topics: {map: {'': b}}", ["topics.map", "empty tag"]),
    (END, END + "topics: {all: shop--all}", ["topics.all", "internal"]),
    (END, END + "topics: {all: ..}", ["topics.all", "not a topic name"]),
    (END, END + "topics: {all: __consumer_offsets}", ["topics.all", "'__'"]),
    (END, END + "topics: {all: t, map: {a: t}}", ["topics.all", "duplicated"]),
]


@pytest.mark.parametrize(("old", "new", "parts"), CASES, ids=[new[-50:] for _, new, _ in CASES])
def test_invalid_configuration_is_refused_with_location_and_remedy(
    tmp_path: Path, old: str, new: str, parts: list[str]
) -> None:
    assert SOUND.count(old) >= 1
    with pytest.raises(ConfigError) as caught:
        load_text(tmp_path, SOUND.replace(old, new, 1))
    for part in parts:
        assert part in str(caught.value)


SECOND = "  {name}:\n    url: sqlite:///f\n    layout: bridge\n"

MERGING = [
    ("other", "{app}.{tag}", "", "must hold {journal}"),
    ("orders-eu", "{journal}-{tag}", "", "could share a topic"),
    ("orders-eu", "{journal}{tag}", "", "could share a topic"),
    ("other", "{journal}.{tag}", ", map: {a: t}", "would merge"),
    ("other", "{journal}.{tag}", ", all: t", "would merge"),
    ("orders-eu", "{journal}.{tag}", "", None),
    ("eu-orders", "{tag}.{journal}", "", None),
    ("other", "{journal}-{tag}", "", None),
]


@pytest.mark.parametrize(("name", "template", "more", "part"), MERGING)
def test_two_journals_never_share_a_topic(
    tmp_path: Path, name: str, template: str, more: str, part: str | None
) -> None:
    text = SOUND + SECOND.format(name=name) + f"topics: {{name: '{template}'{more}}}\n"
    if part is None:
        assert set(load_text(tmp_path, text).journals) == {"orders", name}
    else:
        with pytest.raises(ConfigError, match=part.replace("{", r"\{")):
            load_text(tmp_path, text)


def with_property(name: str, value: str) -> str:
    return SOUND.replace("kafka:\n", f"kafka:\n  properties: {{{name}: {value}}}\n")


@pytest.mark.parametrize(
    "name", [*REFUSED, "error_cb", "stats_cb", "test.mock.num.brokers", "test.mock.broker.rtt"]
)
def test_safety_critical_properties_are_refused_by_name(tmp_path: Path, name: str) -> None:
    with pytest.raises(ConfigError, match=f"kafka.properties.{name} .* may not be set: .+"):
        load_text(tmp_path, with_property(name, "5"))


PASSED_ON = [
    ("security.protocol", "ssl"),
    ("client.id", "'p,w\"$'"),
    ("queue.buffering.max.messages", "100"),
    ("queue.buffering.max.kbytes", "2048"),
    ("debug", "msg"),
    ("log_level", "7"),
    ("statistics.interval.ms", "1000"),
    ("retry.backoff.ms", "1"),
    ("compression.type", "zstd"),
]


@pytest.mark.parametrize(("name", "value"), PASSED_ON)
def test_other_properties_pass(tmp_path: Path, name: str, value: str) -> None:
    config = load_text(tmp_path, with_property(name, value))
    assert config.kafka.properties == {name: value.strip("'")}


@pytest.mark.parametrize(
    ("name", "value", "part"),
    [
        ("securty.protocol", "ssl", "did you mean security.protocol?"),
        ("security.protocol", "hunter2", "a value that librdkafka does not accept"),
        ("socket.timeout.ms", "null", "expected text"),
    ],
)
def test_misspelled_properties_are_found_without_a_broker(
    tmp_path: Path, name: str, value: str, part: str
) -> None:
    with pytest.raises(ConfigError, match=f"kafka.properties.{name}") as caught:
        load_text(tmp_path, with_property(name, value))
    assert part in str(caught.value)
    assert "hunter2" not in str(caught.value)


def test_all_problems_are_reported_together(tmp_path: Path) -> None:
    text = SOUND.replace("app: shop", "app: 1").replace("actor-ts", "x") + "relay: {a: 1}\n"
    with pytest.raises(ConfigError, match="has 5 problems") as caught:
        load_text(tmp_path, text, {"BRIDGE_NOPE": "1", "BRIDGE_TOPICS__PARTITIONS": "0"})
    keys = ["app", "journals.orders.layout", "relay.a", "BRIDGE_NOPE", "topics.partitions"]
    assert all(key in str(caught.value) for key in keys)


@pytest.mark.parametrize("text", ["%YAML 1.3\n---\napp: shop", r'app: "\UFFFFFFFF"'])
def test_a_directive_or_an_escape_out_of_range_is_refused(tmp_path, text):
    with pytest.raises(ConfigError, match=r"not YAML: .* out of range"):
        load_text(tmp_path, text)
