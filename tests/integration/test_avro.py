"""Format ``avro`` with a real registry."""

import json

import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference

from bridge.errors import OperatorError
from tests.integration.formats import adapted, check_commands, project
from tests.service.port import served


class Avro:
    """A stage whose events have a field `n`, and a folder of schemas for them."""

    def __init__(self, stage, registry, folder):
        self.stage, self.registry, self.folder = stage, registry, folder
        folder.mkdir()
        self.define("Paid", "int")

    def define(self, event_type, kind):
        # Named after the app: the registry is shared, and gives equal schemas one id.
        schema = {"type": "record", "name": event_type, "doc": self.stage.app}
        schema |= {"namespace": "shop", "fields": [{"name": "n", "type": kind}]}
        (self.folder / f"{event_type}.avsc").write_text(json.dumps(schema))

    def sections(self, *, typed=True, **registry):
        schemas = str(self.folder) if typed else None
        return {
            "records": {"format": "avro", "unwrap": True, "schemas": schemas},
            "schema_registry": {"url": self.registry.url, "timeout_ms": 10_000, **registry},
        }

    def add(self, entity, number, event_type="Paid", n=1):
        self.stage.add(entity, number, payload=adapted(event_type, {"n": n}))

    def ids(self):
        return [event_id for _, event_id in self.stage.published()]

    def subjects(self):
        with self.registry.client() as client:
            prefix = f"{self.stage.app}."
            return sorted(s.removeprefix(prefix) for s in client.get_subjects() if prefix in s)

    def values(self):
        """Return the records' values as Confluent's own deserializer reads them."""
        with self.registry.decoder() as decode:
            return [decode(record.topic, record.value) for record in self.stage.records()]

    def check(self, *arguments):
        return self.stage.bridge.end_of_call("schema", "check", *arguments)


@pytest.fixture
def avro(sqlite_stage, apicurio, tmp_path):
    found = Avro(sqlite_stage, apicurio, tmp_path / "schemas")
    sqlite_stage.configure(**found.sections())
    return found


def test_commands_and_consumers_work_with_the_envelope(avro):
    check_commands(avro.stage, avro.sections(typed=False))
    assert avro.subjects() == ["red-value"]
    first = avro.values()[0]
    assert (first["payload"], first["metadata"]) == (b'{"n":1}', {"event_version": "1"})


def test_commands_and_consumers_work_with_typed_records(avro):
    check_commands(avro.stage, avro.sections())
    assert avro.subjects() == ["red-shop.Paid"]
    assert avro.values() == [{"n": n} for n in (1, 1, 2, 3)]


def test_an_incompatible_schema_parks_its_events_and_stops_no_others(avro):
    stage = avro.stage
    avro.define("Sent", "int")
    avro.add("a", 1)
    assert stage.drain().code == 0

    avro.define("Paid", "string")
    refused = avro.check()
    assert (refused.code, "type Paid: incompatible" in refused.out) == (3, True), refused
    avro.add("a", 2)
    avro.add("b", 1, n="one")
    avro.add("c", 1, "Sent")
    stage.drain()
    assert avro.ids() == ["a/1", "c/1"]
    listed = stage.bridge.call("dlq", "list")
    assert "$.n is a number, not a string" in listed
    assert "the registry refuses shop.Paid for subject" in listed

    avro.define("Paid", ["int", "string"])
    assert "type Paid: compatible" in avro.check().out
    stage.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    assert stage.drain().code == 0
    assert sorted(avro.ids()) == ["a/1", "a/2", "b/1", "c/1"]
    assert sorted(str(event.json()["n"]) for event in project(stage)) == ["1", "1", "1", "one"]


def test_without_auto_register_the_check_registers(avro):
    stage = avro.stage
    stage.configure(**avro.sections(auto_register=False, subject_strategy="topic"))
    avro.add("a", 1)
    stage.drain()
    assert "not registered for subject" in stage.bridge.call("dlq", "list")
    assert "would be parked" in avro.check("--tag", "red").out
    assert (avro.check("--register").code, avro.subjects()) == (3, [])

    assert (avro.check("--register", "--tag", "red").code, avro.subjects()) == (0, ["red-value"])
    stage.bridge.end_of_call("dlq", "replay", "--all", "--wait", "0")
    assert stage.drain().code == 0
    assert avro.values() == [{"n": 1}]


def test_a_subject_with_a_reference_is_the_source_of_a_schema(avro):
    stage = avro.stage
    part = {"type": "enum", "name": "shop.Size", "doc": stage.app, "symbols": ["S", "L"]}
    whole = {"type": "record", "name": "shop.Paid", "fields": [{"name": "n", "type": "shop.Size"}]}
    with avro.registry.client() as client:
        client.register_schema(f"{stage.app}.size", Schema(json.dumps(part)))
        references = [SchemaReference("shop.Size", f"{stage.app}.size", 1)]
        schema = Schema(json.dumps(whole), "AVRO", references)
        schema_id = client.register_schema(f"{stage.app}.paid", schema)
    sections = avro.sections(typed=False, auto_register=False)
    sections["records"]["subjects"] = {"Paid": f"{stage.app}.paid"}
    stage.configure(**sections)
    avro.add("a", 1, n="L")
    assert stage.drain().code == 0
    assert int.from_bytes(stage.records()[0].value[:5]) == schema_id
    assert avro.values() == [event.json() for event in project(stage)] == [{"n": "L"}]


def test_a_wrong_path_is_no_outage(avro):
    avro.stage.configure(**avro.sections(url=avro.registry.url.removesuffix("/ccompat/v7")))
    avro.add("a", 1)
    for ended in (avro.stage.drain(), avro.stage.bridge.end_of_call("check", "--connect")):
        assert (ended.code, "/apis/ccompat/v7" in ended.out + ended.err) == (3, True), ended


def test_in_an_outage_known_schemas_flow_and_others_wait(avro):
    avro.define("Sent", "int")
    avro.add("a", 1)
    avro.registry.kill()
    assert avro.check().code == 4
    with served(avro.stage.bridge, "relay") as relay:
        assert relay.wait_for_state("unavailable", "red-shop.Paid").status == 503
        avro.registry.start()
        relay.wait(lambda: avro.ids() == ["a/1"], "the first event arrives")
        relay.wait_for_state("leading")

        avro.registry.kill()
        avro.add("a", 2, "Sent")
        avro.add("a", 3)
        avro.add("b", 1)
        relay.wait(lambda: avro.ids() == ["a/1", "b/1"], "the known schema passes")
        assert relay.wait_for_state("unavailable", "red-shop.Sent").status == 503

        avro.registry.start()
        relay.wait(lambda: avro.ids() == ["a/1", "b/1", "a/2", "a/3"], "the others follow")
        relay.wait_for_state("leading")
    assert avro.stage.bridge.verify()["parked"] == 0


def test_after_the_registry_has_lost_its_ids_nothing_is_decoded_wrongly(avro):
    avro.add("a", 1)
    with served(avro.stage.bridge, "relay") as relay:
        relay.wait(lambda: avro.ids() == ["a/1"], "the event arrives")
        avro.registry.wipe()
        avro.registry.start()
        assert relay.process.wait(90) == OperatorError.exit_code
        assert "schema-changed" in relay.process.printed()

    for number in range(int.from_bytes(avro.stage.records()[0].value[:5])):
        avro.define(f"Other{number}", "int")  # it could decode the record
    (avro.folder / "Paid.avsc").unlink()
    assert avro.check("--register", "--tag", "blue").code == 0
    with pytest.raises(OperatorError, match="has another schema as id"):
        project(avro.stage)
