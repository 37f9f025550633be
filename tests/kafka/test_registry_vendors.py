"""`schema check`, the relay's formatter and the decoder, with each registry's answers."""

import json
from contextlib import closing

import pytest

from bridge.errors import ConfigError, UnavailableError
from bridge.kafka.factory import topic_names
from bridge.kafka.record_formats import formatter_of, payload_decoder, schema_ids_of
from bridge.ops.check.schemas import check_subjects
from bridge.records.encoder import RowEncoder
from bridge.records.formats.base import UnencodableError
from bridge.records.inbound import InboundRecord, decode
from tests.config.build import SOUND, load_text
from tests.records.formats.encoding import header_bytes
from tests.records.formats.typed import enum, logical, record
from tests.records.rows import facts, row
from tests.services.registry_mock import VENDORS, mock_registry

_FIRST, _SECOND = record(n="int"), record(n="int", note=("string", ""))


class Shop:
    """A journal with a folder of schemas, whose events have the tag `red`."""

    def __init__(self, registry, folder):
        self.registry, self.folder = registry, folder
        self.configure()
        (self.topic,) = topic_names(self.config, "orders").of_tags(("red",))
        self.subject = f"{self.topic}-shop.Paid"

    def configure(self, path="", records=None, **registry):
        records = {"format": "avro"} | (records or {"schemas": str(self.folder)})
        registry = {"url": self.registry.url + path, "timeout_ms": 30_000, **registry}
        text = f"{SOUND}records: {json.dumps(records)}\nschema_registry: {json.dumps(registry)}"
        self.config = load_text(self.folder, text)

    def define(self, *schemas):
        for schema in schemas:
            (self.folder / f"{schema['name']}.avsc").write_text(json.dumps(schema))

    def check(self, *tags, register=False):
        folder = self.config.records_of("orders").schemas
        found = check_subjects(self.config, "orders", folder, tags, register=register)
        return "\n".join(f"{one.level}: {one.what}; {one.hint}" for one in found)

    def publish(self, payload='{"n":1}'):
        """Return the record's schema id and a handler's JSON, or the reason for parking."""
        with closing(schema_ids_of(self.config, "orders")) as ids:
            formatter = formatter_of(self.config, "orders", "/s", ids)
            encoder = RowEncoder(topic_names(self.config, "orders"), "/s", formatter=formatter)
            event = row(payload=payload.encode(), event_type="Paid", tags=("red",))
            (found,) = encoder.encode([event], {self.topic: facts(self.topic)}, 0)
        if found.problem:
            return found.problem
        (one,), decoder = found.records, payload_decoder(self.config)
        inbound = InboundRecord(one.topic, 0, 0, one.key, one.value, header_bytes(one))
        decoder.load(decoder.unknown_schemas([(inbound.value, inbound.headers)]))
        return int.from_bytes(one.value[:5]), decode(inbound, "orders", decoder).json()


@pytest.fixture
def shop(request, tmp_path):
    with mock_registry(getattr(request, "param", "confluent")) as registry:
        yield Shop(registry, tmp_path)


@pytest.mark.parametrize("shop", VENDORS, indirect=True)
def test_versions_are_tested_against_all_earlier_ones(shop):
    shop.define(_FIRST)
    assert shop.check("red").startswith("ok: compatible")
    assert shop.publish() == (1, {"n": 1})
    shop.define(_SECOND)
    assert shop.check(register=True).startswith("ok: registered")
    assert shop.publish() == (2, {"n": 1, "note": ""})
    shop.define(record(n="int", note="string"))
    assert shop.check().startswith("error: incompatible")
    assert "the registry refuses shop.Paid" in shop.publish('{"n":1,"note":""}')


def test_only_the_subjects_of_the_urls_context_count(shop):
    shop.registry.add(f":.eu:{shop.subject}", _FIRST)
    shop.define(record(n="int", note="string"))
    assert "so it is new" in shop.check()
    shop.configure("/contexts/.eu")
    assert shop.check().startswith(f"error: incompatible with subject {shop.subject}")
    shop.define(_SECOND)
    assert shop.publish() == (2, {"n": 1, "note": ""})
    assert list(shop.registry.subjects) == [f":.eu:{shop.subject}"]


@pytest.mark.parametrize("shop", ["confluent", "redpanda"], indirect=True)
@pytest.mark.parametrize("is_whole", [True, False])
def test_a_read_only_registry_serves_the_schemas_that_it_has(shop, is_whole):
    shop.registry.add(shop.subject, _FIRST)
    shop.registry.read_only.add("" if is_whole else shop.subject)
    shop.define(_FIRST)
    assert (shop.check()[:3], shop.publish()) == ("ok:", (1, {"n": 1}))
    shop.define(_SECOND)
    assert "read-only: its events would be parked" in shop.check()
    assert "read-only mode; register it where" in shop.check(register=True)
    assert "read-only mode" in shop.publish()


@pytest.mark.parametrize("shop", ["karapace"], indirect=True)
def test_a_subject_that_the_user_may_not_write_is_not_reported_as_registered(shop):
    shop.registry.hidden.add(shop.subject)
    shop.define(_FIRST)
    assert shop.check("red", register=True).startswith("error")
    assert "privileges" in shop.publish()


@pytest.mark.parametrize("shop", VENDORS, indirect=True)
def test_a_subject_with_references_is_the_source_and_records_carry_its_id(shop):
    shop.registry.add("currency", enum("shop.Currency", "EUR"))
    shop.registry.add("money", record("Money", c="Currency"), "currency")
    shop.registry.add("paid", _FIRST)
    latest = shop.registry.add("paid", record(m="Money", at=logical("time-millis")), "money")
    records = {"subjects": {"Paid": "paid"}, "truncate_times": True}
    shop.configure(records=records, auto_register=False)
    assert shop.config.records_of("orders").description == "avro with schemas"
    assert shop.check() == f"ok: subject paid has shop.Paid, with id {latest}; None"
    found = shop.publish('{"m":{"c":"EUR"},"at":"10:00:00.0001"}')
    assert found == (latest, {"m": {"c": "EUR"}, "at": "10:00:00"})
    assert list(shop.registry.subjects) == ["currency", "money", "paid"]


def test_a_subject_may_be_a_union_of_event_types(shop):
    shop.registry.add("sent", record("Sent", n="int"))
    shop.registry.add("paid", _FIRST)
    shop.registry.add("all", ["shop.Sent", "shop.Paid"], "sent", "paid")
    shop.configure(records={"subjects": {"Paid": "all"}})
    assert shop.publish() == (3, {"@type": "shop.Paid", "n": 1})


@pytest.mark.parametrize(
    ("subject", "why"),
    [("absent", "has no subject absent"), ("json", "its type is JSON"), ("broken", "to absent")],
)
def test_an_unusable_subject_parks_its_events(shop, subject, why):
    shop.registry.add("json", {"type": "string"}, schemaType="JSON")
    shop.registry.add("broken", record(m="Money"), "absent")
    shop.configure(records={"subjects": {"Paid": subject}})
    assert shop.check().startswith("error")
    assert why in shop.check()
    assert why in shop.publish()


def test_a_subject_is_awaited_in_an_outage(shop, monkeypatch):
    shop.registry.add("paid", _FIRST)
    with closing(schema_ids_of(shop.config, "orders", 1)) as ids:
        schema = ids.latest("paid")
        monkeypatch.setattr(shop.registry, "respond", lambda *_: (503, ""))
        assert (ids.latest("paid"), ids.id_of("any", schema)) == (schema, 1)
        with pytest.raises(UnencodableError, match="waits for the schema registry"):
            ids.latest("sent")
        with pytest.raises(UnavailableError, match="subject sent"):
            ids.latest("sent")


def test_a_shared_record_gets_no_subject(shop):
    shop.define(record(m="Money"), record("Money", n="int"))
    shop.configure(subject_strategy="topic")
    assert "note: shop.Money is tested only as a part" in shop.check("red", register=True)
    assert shop.publish('{"m":{"n":1}}') == (1, {"m": {"n": 1}})


def test_a_schema_that_java_refuses_is_used_if_registered_but_never_added(shop):
    schema = record(**{"n-1": "int"})
    shop.define(schema)
    assert shop.check("red", register=True).startswith("error")
    assert "Java's Avro library refuses it" in shop.publish('{"n-1":1}')
    assert shop.registry.subjects == {}
    shop.registry.add(shop.subject, schema)
    assert shop.publish('{"n-1":1}') == (1, {"n-1": 1})


@pytest.mark.parametrize(
    ("records", "why"),
    [
        ({"truncate_times": True}, "needs format avro, with schemas or subjects"),
        ({"format": "json", "subjects": {"Paid": "a"}}, "needs format avro"),
        ({"subjects": {"Paid": ""}}, "subjects.Paid.*must not be empty"),
        ({"subjects": {"Paid": ":.eu:a"}}, "/contexts/.NAME"),
    ],
)
def test_a_setting_that_cannot_work_is_refused(shop, records, why):
    with pytest.raises(ConfigError, match=why):
        shop.configure(records=records)
