"""`bridge config schema` accepts what the loader accepts, and refuses typos."""

import json

import pytest
from jsonschema import Draft7Validator
from ruamel.yaml import YAML

from bridge.cli.entry_point import run
from bridge.config.key_paths import known_paths
from bridge.config.schema import config_schema
from bridge.errors import ConfigError
from tests.config.build import SOUND, load_text

VALIDATOR = Draft7Validator(config_schema())
ENVIRON = {"N": "2", "START": "now", "APP": "shop"}

ACCEPTED = [
    SOUND,
    SOUND.replace("app: shop", "app: ${APP}"),
    SOUND.replace("localhost:9092", "['a:1', 'b:2']"),
    SOUND.replace("kafka:", "kafka:\n  properties: {log_level: 7, socket.nagle.disable: true}"),
    SOUND.replace("kafka:", "kafka:\n  properties:\n  property_files:"),
    SOUND.replace("actor-ts", "akka-jdbc") + "    install: none\n",
    SOUND + "    start: ${START}\n    durability: {standbys: '${N}'}\n",
    SOUND + "    columns: {persistence_id: id, tags: [a, b], payload_format: null}\n",
    SOUND + "    watermark:\n    schema:\nrelay:\nservice:\ntopics: {map: , exclude: , all: }\n",
    SOUND + "topics: {include: a}\nservice: {port: '${N}'}\nx-anchors: {a: 1}\n",
    SOUND + "relay: {batch_max_bytes: 1.048576e+06}\n",
]
REFUSED = [
    SOUND.replace("app: shop", "app: Shop"),
    SOUND.replace("orders:", "Orders:"),
    SOUND.replace("actor-ts", "actor"),
    SOUND.replace("    layout: actor-ts\n", ""),
    SOUND.replace("bootstrap_servers", "bootstrapServers"),
    SOUND + "    tabel: t\n",
    SOUND + "    durability: {standbys: 0}\n",
    SOUND + "    columns: {ids: n}\n",
    SOUND + "relay: {shards: 65}\n",
    SOUND + "relay: {shards: '2'}\n",
    SOUND + "service: {port: 0}\n",
    SOUND + "topics: {replication_factor: -2}\n",
    SOUND + "topic: {}\n",
]


@pytest.mark.parametrize("text", ACCEPTED, ids=range(len(ACCEPTED)))
def test_both_accept(tmp_path, text):
    assert load_text(tmp_path, text, ENVIRON).app == "shop"
    VALIDATOR.validate(YAML(typ="safe").load(text))


@pytest.mark.parametrize("text", REFUSED, ids=range(len(REFUSED)))
def test_both_refuse(tmp_path, text):
    with pytest.raises(ConfigError):
        load_text(tmp_path, text, ENVIRON)
    assert not VALIDATOR.is_valid(YAML(typ="safe").load(text))


def test_the_command_prints_a_valid_schema_with_every_key(capsys):
    assert run(["config", "schema"]) == 0
    output = capsys.readouterr().out
    Draft7Validator.check_schema(json.loads(output))
    assert [path for path in known_paths(("a",)) if f'"{path[-1]}": {{' not in output] == []
