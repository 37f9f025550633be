"""Format ``json``: a CloudEvents 1.0 envelope in structured mode.

https://github.com/cloudevents/spec/blob/v1.0.2/cloudevents/formats/json-format.md
"""

import base64
import json
from functools import lru_cache
from json.encoder import encode_basestring as _quoted

from bridge.core.model.rows import JournalRow
from bridge.envelope.formats.base import Payload
from bridge.envelope.formats.exact_json import is_json
from bridge.envelope.headers import DEFAULT_EVENT_TYPE, TIME_INDEX, with_content_type
from bridge.envelope.outbound import OutboundRecord, new_record

__all__ = ["CloudEventsFormat", "decode_cloudevent"]

_CONTENT_TYPE = "application/cloudevents+json; charset=UTF-8"
_TRACING = ("traceparent", "tracestate")
_MAX_CACHED = 1_000

_DATA = b',"data":'
"""Starts the last member. It cannot occur earlier, because quotes within strings are escaped."""


class CloudEventsFormat:
    """Implements `RecordFormat`. A JSON payload is embedded byte for byte, any other as Base64.

    Args:
        source: the events' ``source``.
    """

    name = "json"
    publishes_null = False

    def __init__(self, source: str) -> None:
        self._start = f'{{"specversion":"1.0","source":{_quoted(source)}'

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        persistence_id, number, payload, tags, _, event_type, content_type, metadata, _ = row
        topic, partition, key, _, timestamp_ms, headers = record
        payload, subject = payload or b"", _quoted(persistence_id)
        shared, may_be_json = _shared_attributes(event_type, content_type, tags)
        text = (
            f'{self._start},"id":{subject[:-1]}/{number}","subject":{subject},'
            f'"partitionkey":{subject},"sequence":"{number:020d}"{shared}'
        )
        name, time = headers[TIME_INDEX]
        if name == "ce_time":
            text += f',"time":"{time!s}"'
        if metadata:
            text += _metadata_attributes(dict(metadata))
        if may_be_json and is_json(payload):
            value = b"%b%b%b}" % (text.encode(), _DATA, payload)
        else:
            value = b'%b,"data_base64":"%b"}' % (text.encode(), base64.b64encode(payload))
        headers = with_content_type(headers, _CONTENT_TYPE)
        return new_record((topic, partition, key, value, timestamp_ms, headers))


def decode_cloudevent(value: bytes) -> Payload:
    """Return the payload of an envelope. Raises ValueError, KeyError or TypeError if malformed."""
    start, found, data = value.partition(_DATA)
    attributes = json.loads(start + b"}" if found else value)
    payload = data[:-1] if found else base64.b64decode(attributes["data_base64"], validate=True)
    return Payload(payload, dict(attributes).get("datacontenttype"))


@lru_cache(_MAX_CACHED)
def _shared_attributes(
    event_type: str | None, content_type: str | None, tags: tuple[str, ...]
) -> tuple[str, bool]:
    """Return the attributes that many events share, and whether their payloads may be JSON."""
    text = f',"type":{_quoted(event_type or DEFAULT_EVENT_TYPE)},"tags":{_as_string(tags)}'
    if not content_type:
        return text, True
    media_type = content_type.partition(";")[0].strip().lower()
    text += f',"datacontenttype":{_quoted(content_type)}'
    return text, media_type.endswith(("/json", "+json"))


def _metadata_attributes(metadata: dict[str, str]) -> str:
    tracing = (f',"{name}":{_quoted(metadata[name])}' for name in _TRACING if name in metadata)
    return f',"metadata":{_as_string(metadata)}{"".join(tracing)}'


def _as_string(value: object) -> str:
    """Return a JSON string that holds JSON: an attribute cannot be an array or an object."""
    return _quoted(json.dumps(value, ensure_ascii=False))
