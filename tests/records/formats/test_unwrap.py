"""`records.unwrap` and `columns.event_type_path`."""

import base64
import json
from functools import partial

import pytest

from bridge.records.digest import row_digests, stored_digests
from bridge.records.formats.actor_ts import unwrap
from bridge.records.formats.base import RawFormat
from bridge.records.formats.transforms import type_from_payload
from tests.records.formats.encoding import encoded, event_of, header_bytes, record_of
from tests.records.rows import row

_KIND = partial(type_from_payload, ("meta", "kind"))


def _event(payload, *transforms, **fields):
    stored = row(payload=payload.encode(), content_type="application/json", **fields)
    record = record_of(stored, RawFormat(), *(transforms or [unwrap]))
    assert stored_digests(record.value, dict(header_bytes(record))) == row_digests(stored)
    return event_of(record)


def _serialized(serializer, data):
    frame = {"id": serializer, "manifest": "", "data": base64.b64encode(data).decode()}
    return json.dumps({"__serialized__": frame})


@pytest.mark.parametrize(
    ("stored", "plain"),
    [
        ('{"__date__":"2024-01-01T00:00:00.000Z"}', '"2024-01-01T00:00:00.000Z"'),
        ('{"__bytes__":"/w=="}', '"/w=="'),
        ('{"__bigint__":"-123456789012345678901234567890"}', "-123456789012345678901234567890"),
        ('{"__set__":[{"__url__":"https://a/"},{"__undefined__":true}]}', '["https://a/",null]'),
        ('{"__map__":[["a",{"__bigint__":"1"}]]}', '{"a":1}'),
        ('{"__map__":[[1,"a"],["1","b"]]}', '[[1,"a"],["1","b"]]'),
        ('{"__map__":[[{"__url__":"a"},1],["a",2]]}', '[["a",1],["a",2]]'),
        ('{"__bidirectionalmap__":[["a",1]]}', '{"a":1}'),
        ('{"__bidirectionalmultimap__":[["a",[1,2]]]}', '{"a":[1,2]}'),
        ('[{"__number__":"nan"},{"__number__":"-0"}]', '["NaN",-0.0]'),
        ('{"__regexp__":{"source":"a+","flags":"g"}}', '{"source":"a+","flags":"g"}'),
        ('{"__error__":{"name":"E","cause":{"__set__":[]}}}', '{"name":"E","cause":[]}'),
        ('{"__typedarray__":{"kind":"K","data":"AA=="}}', '{"kind":"K","data":"AA=="}'),
        ('{"__literal__":{"__date__":{"__set__":[1]}}}', '{"__date__":[1]}'),
        ('{"__date__":"a","b":1}', '{"__date__":"a","b":1}'),
        (
            '{"_n":[0.10,1.0000000000000000001,"é\\ud800"]}',
            '{"_n":[0.10,1.0000000000000000001,"é\\ud800"]}',
        ),
    ],
)
def test_markers_become_plain_json(stored, plain):
    assert _event(f'{{"x":{stored}}}').payload.decode() == f'{{"x":{plain}}}'


@pytest.mark.parametrize("frame", [str, lambda text: _serialized(1, text.encode())])
def test_an_adapted_event_gives_its_type_and_version(frame):
    event = _event(frame('{"_v":2,"_t":"Paid","_e":{"at":{"__date__":"d"}}}'))
    assert (event.type, event.payload) == ("Paid", b'{"at":"d"}')
    assert (event.content_type, event.metadata) == ("application/json", {"event_version": "2"})


@pytest.mark.parametrize(
    ("serializer", "content_type"), [(2, "application/cbor"), (100, "application/octet-stream")]
)
def test_serialized_bytes_get_their_content_type(serializer, content_type):
    event = _event(_serialized(serializer, b"\xa0\xff"), event_type="Manifest")
    assert (event.payload, event.content_type) == (b"\xa0\xff", content_type)
    assert event.type == "Manifest"


def test_a_plain_event_keeps_its_bytes():
    assert _event('{ "a": 1e2 }').payload == b'{ "a": 1e2 }'


@pytest.mark.parametrize(
    "payload",
    [
        '{"_v":',
        '{"__number__":"seven"}',
        '{"__map__":1}',
        '{"__serialized__":{"id":2,"data":"?"}}',
        '{"_v":1,"_t":"\\ud800","_e":1}',
        '{"_a":' * 5000 + "1" + "}" * 5000,
    ],
    ids=lambda payload: payload[:20],
)
def test_broken_wrapping_parks_the_event(payload):
    assert "cannot be sent" in encoded(row(payload=payload.encode()), RawFormat(), unwrap).problem


@pytest.mark.parametrize(
    ("payload", "expected"),
    [
        ('{"meta":{"kind":"Paid"}}', "Paid"),
        ('{"_v":1,"_t":"T","_e":{"meta":{"kind":"Paid"}}}', "Paid"),
        *((other, "Stored") for other in ('{"meta":{"kind":7}}', '{"meta":[]}', "{}", "text")),
    ],
)
def test_the_type_comes_from_the_unwrapped_payload_if_it_has_one(payload, expected):
    assert _event(payload, unwrap, _KIND, event_type="Stored").type == expected
