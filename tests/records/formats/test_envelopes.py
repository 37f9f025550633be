"""The JSON and Avro envelopes hold any event exactly."""

import base64
import io
import json
from datetime import UTC, datetime
from pathlib import Path

import fastavro
import pytest
from hypothesis import given
from hypothesis import strategies as st

from bridge.records.digest import row_digests, stored_digests
from bridge.records.formats.avro.envelope import AvroEnvelopeFormat
from bridge.records.formats.cloudevents import CloudEventsFormat
from bridge.records.inbound import MalformedRecordError
from bridge.records.outbound import exact_size
from tests.records.formats.encoding import SOURCE, encoded, event_of, header_bytes, record_of
from tests.records.rows import row

_SCHEMA = json.loads((Path(__file__).parents[3] / "schemas/event.avsc").read_text())
_JSON = CloudEventsFormat(SOURCE)
_AVRO = AvroEnvelopeFormat(SOURCE, lambda _topic, _schema: 258)
_both = pytest.mark.parametrize("envelope", [_JSON, _AVRO], ids=["json", "avro"])

_TEXT = st.text(min_size=1) | st.sampled_from([',"data":', "x,", '"', "\\", "\0"])
_PAYLOADS = st.binary() | st.sampled_from([b"{}", b' {"data":1}\n', b"NaN", b"1e999", b'"\\ud800"'])
_ROWS = st.builds(
    row,
    _TEXT,
    st.integers(0, 2**63 - 1),
    payload=_PAYLOADS,
    timestamp_ms=st.integers(-(2**63), 2**63 - 1) | st.integers(0, 2**41),
    event_type=st.none() | _TEXT,
    content_type=st.sampled_from([None, "application/json", "text/plain", "a/b+json; x=y"]),
    metadata=st.lists(st.tuples(st.sampled_from(["data", "traceparent"]), _TEXT), max_size=1).map(
        tuple
    ),
)


def _strict_json(data):
    def refuse(name):
        raise ValueError(name)

    return json.loads(data.decode(), parse_constant=refuse)


@_both
@given(stored=_ROWS)
def test_a_projection_gets_the_stored_event_and_verify_its_digest(envelope, stored):
    found = encoded(stored, envelope)
    (record,) = found.records
    event = event_of(record)
    assert (event.persistence_id, event.sequence_nr, event.payload) == stored[:3]
    assert (event.content_type, event.timestamp_ms) == (stored.content_type, stored.timestamp_ms)
    assert tuple(event.metadata.items()) == stored.metadata
    headers = dict(header_bytes(record))
    assert stored_digests(record.value, headers) == row_digests(stored)
    assert stored_digests(record.value + b" ", headers) != row_digests(stored)
    assert found.size >= exact_size(record)


@given(stored=_ROWS)
def test_the_json_envelope_is_always_valid_json(stored):
    event = _strict_json(record_of(stored, _JSON).value)
    assert event["subject"] == stored.persistence_id
    assert ("data" in event) != ("data_base64" in event)
    assert all(isinstance(value, str) for name, value in event.items() if name != "data")


def test_the_json_envelope_has_the_attributes_of_the_headers():
    metadata = (("traceparent", "00-ab"), ("user id", "7"))
    stored = row(payload=b'{"a":1}', event_type="Paid", content_type="a/json", metadata=metadata)
    record = record_of(stored, _JSON)
    attributes = {name[3:]: value for name, value in record.headers if name.startswith("ce_")}
    assert _strict_json(record.value) == attributes | {
        "datacontenttype": "a/json",
        "traceparent": "00-ab",
        "metadata": '{"traceparent": "00-ab", "user id": "7"}',
        "data": {"a": 1},
    }
    assert dict(record.headers)["content-type"].startswith("application/cloudevents+json")


def test_numbers_keep_their_digits():
    payload = b"[0,-0,0.00,1.005,12345678901.00,-0.01,1E+3,0.1000000000000000000001,%b]" % (
        b"9" * 5000
    )
    assert record_of(row(payload=payload), _JSON).value.endswith(b',"data":%b}' % payload)


@pytest.mark.parametrize(
    "payload",
    [
        b"",
        b"NaN",
        b"[-Infinity]",
        b"{} {}",
        b'1,"id":"x"',
        b'"\xff"',
        b"\xef\xbb\xbf1",
        b"[" * 10**5,
    ],
    ids=lambda payload: repr(payload[:12]),
)
def test_a_payload_that_only_claims_to_be_json_is_base64(payload):
    record = record_of(row(payload=payload, content_type="application/json"), _JSON)
    assert base64.b64decode(_strict_json(record.value)["data_base64"]) == payload


@given(stored=_ROWS)
def test_the_avro_envelope_has_the_bytes_that_fastavro_writes(stored):
    datum, again = record_of(stored, _AVRO).value[5:], io.BytesIO()
    event = fastavro.schemaless_reader(io.BytesIO(datum), _SCHEMA)
    fastavro.schemaless_writer(again, _SCHEMA, event)
    assert again.getvalue() == datum
    assert (event["persistence_id"], event["sequence_nr"]) == stored[:2]
    assert (event["time"], event["metadata"]) == (
        event_of(record_of(stored, _AVRO)).time,
        dict(stored.metadata),
    )


def test_the_avro_envelope_is_read_with_the_published_schema():
    stored = row(payload=b"\xff", tags=("a", "b"), event_type="Paid", metadata=(("k", "v"),))
    value = record_of(stored, _AVRO).value
    assert value[:5] == b"\0\0\0\1\2"
    assert fastavro.schemaless_reader(io.BytesIO(value[5:]), _SCHEMA) == {
        "source": SOURCE,
        "persistence_id": "order-1",
        "sequence_nr": 1,
        "type": "Paid",
        "time": datetime(2023, 11, 14, 22, 13, 20, 123000, UTC),
        "tags": ["a", "b"],
        "metadata": {"k": "v"},
        "content_type": None,
        "payload": b"\xff",
    }


@_both
def test_the_size_limit_applies_to_the_envelope(envelope):
    stored = row(payload=b"\xff" * 3000)
    size = exact_size(record_of(stored, envelope))
    assert encoded(stored, envelope, max_message_bytes=size).problem is None
    assert "max.message.bytes" in encoded(stored, envelope, max_message_bytes=size - 1).problem


@_both
def test_a_null_payload_is_parked(envelope):
    assert "payload is NULL" in encoded(row(payload=None), envelope).problem


@_both
@pytest.mark.parametrize("value", [None, b"", b"secret", b"[1]", b"\0\0\0\0\1secret"])
def test_a_malformed_value_is_reported_without_quoting_it(envelope, value):
    with pytest.raises(MalformedRecordError, match="value") as raised:
        event_of(record_of(row(), envelope)._replace(value=value))
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize("header", ["bridge_format", "bridge_schema"])
def test_a_record_of_a_later_version_is_not_decoded(header):
    record = record_of(row(), _AVRO)
    with pytest.raises(MalformedRecordError, match="format"):
        event_of(record._replace(headers=[*record.headers, (header, "later")]))
