"""`records` and `schema_registry`."""

import pytest

from bridge.config.show import as_text, shown_values
from bridge.errors import ConfigError
from bridge.journals.shared.rows.required_columns import check_journal
from tests.config.build import SOUND, load_text

_REGISTRY = "schema_registry: {url: 'https://registry:8081'"
_SECOND = "  own: {url: 'postgresql://localhost/own', layout: bridge, records: {format: raw}}\n"


def test_a_journal_inherits_only_the_settings_that_apply_to_it(tmp_path):
    shared = (
        "records: {format: avro, schemas: here, unwrap: true}\ntopics: {name: '{journal}.{tag}'}"
    )
    config = load_text(tmp_path, f"{SOUND}{_SECOND}{shared}\n{_REGISTRY}}}")
    assert config.records_of("orders").description == "avro with schemas, unwrapped"
    assert config.records_of("own").description == "raw"


def test_the_own_layout_takes_a_type_path(tmp_path):
    text = SOUND.replace("actor-ts", "bridge\n    columns: {event_type_path: $.kind}")
    assert load_text(tmp_path, text).journals["orders"].columns.event_type_path == "$.kind"


def test_the_password_is_read_from_the_environment_and_never_shown(tmp_path):
    environ = {"BRIDGE_SCHEMA_REGISTRY__PASSWORD": "123456"}
    config = load_text(tmp_path, f"{SOUND}{_REGISTRY}, username: me}}", environ)
    assert config.schema_registry.read_password() == "123456"
    assert "123456" not in as_text(shown_values(config)) + repr(config)


@pytest.mark.parametrize(
    ("more", "message"),
    [
        ("records: {format: avro}", "schema_registry.url.*required for records.format avro"),
        ("records: {format: protobuf}", "records.format"),
        ("records: {format: json, schemas: here}", "records.schemas .*needs format avro"),
        ("    records: {schemas: here}", "orders.records.schemas .*needs format avro"),
        (
            _SECOND.replace("format: raw", "unwrap: true") + "topics: {name: '{journal}.{tag}'}",
            "own.records.unwrap .*needs layout actor-ts",
        ),
        ("    columns: {event_type_path: kind}", "event_type_path"),
        ("schema_registry: {url: 'registry:8081'}", "must be an http:// or https:// URL"),
        ("schema_registry: {url: 'http://a:port'}", "must be an http:// or https:// URL"),
        ("schema_registry: {url: 'http://me:hunter2@a'}", "must not hold a login"),
        ("schema_registry: {url: 'http://a', ca_file: ca.pem}", "ca_file .*would be ignored"),
        (_REGISTRY + ", password: hunter2}", "a login needs username"),
        (_REGISTRY + ", username: me}", "exactly one of password and password_file"),
        (_REGISTRY + ", username: me, password_file: absent}", "password_file .*cannot read"),
        (_REGISTRY + ", key_file: key.pem}", "needs cert_file"),
    ],
)
def test_a_mistake_is_named(tmp_path, more, message):
    with pytest.raises(ConfigError, match=message) as raised:
        load_text(tmp_path, SOUND + more)
    assert "hunter2" not in str(raised.value)


def test_a_member_that_is_nested_too_deeply_is_refused(tmp_path):
    name = "a" + '."a"' * 100_000
    with pytest.raises(ConfigError, match="nested more than 100 levels"):
        load_text(tmp_path, f"{SOUND}records:\n  value:\n    ? '{name}'\n    : payload\n")


def test_the_hint_for_a_missing_column_names_the_keys_of_a_shape(tmp_path):
    config = load_text(tmp_path, f"{SOUND}    records: {{value: {{tenant: tenant_id}}}}")
    layout = config.journals["orders"].effective_layout
    [finding] = check_journal("events", layout, ["column tenant_id: no such column"])
    assert "`records.value`" in finding.hint
