"""Format ``json``: a CloudEvents 1.0 envelope in structured mode.

https://github.com/cloudevents/spec/blob/v1.0.2/cloudevents/formats/json-format.md
"""

import base64
import json
from functools import lru_cache
from json.encoder import encode_basestring as _quoted

from bridge.core.model.rows import JournalRow
from bridge.records.formats.base import Payload, RecordFormat, Written
from bridge.records.formats.exact_json import is_json
from bridge.records.headers import DEFAULT_EVENT_TYPE, time_text

__all__ = ["CloudEventsFormat", "decode_cloudevent"]

_CONTENT_TYPE = ("content-type", "application/cloudevents+json; charset=UTF-8")
_TRACING = ("traceparent", "tracestate")
_MAX_CACHED = 1_000

_DATA = b',"data":'
"""Starts the last member. It cannot occur earlier, because quotes within strings are escaped."""


class CloudEventsFormat(RecordFormat):
    """A JSON payload is embedded byte for byte, any other as Base64.

    An attribute cannot be an array or an object, so tags and metadata are strings that hold JSON.

    Args:
        source: the events' ``source``.
    """

    name = "json"

    def __init__(self, source: str) -> None:
        self._start = f'{{"specversion":"1.0","source":{_quoted(source)}'

    def write(self, row: JournalRow, topic: str) -> Written:  # noqa: ARG002
        persistence_id, number, payload, tags, time_ms, event_type, content_type, metadata, _ = row
        payload, subject = payload or b"", _quoted(persistence_id)
        shared, may_be_json = _shared_attributes(event_type, content_type, tags)
        text = (
            f'{self._start},"id":{subject[:-1]}/{number}","subject":{subject},'
            f'"partitionkey":{subject},"sequence":"{number:020d}"{shared}'
        )
        if time := time_text(time_ms):
            text += f',"time":"{time}"'
        if metadata:
            text += _metadata_attributes(dict(metadata))
        if may_be_json and is_json(payload):
            value = b"%b%b%b}" % (text.encode(), _DATA, payload)
        else:
            value = b'%b,"data_base64":"%b"}' % (text.encode(), base64.b64encode(payload))
        return value, [*metadata, _CONTENT_TYPE]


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
    tag_list = _quoted(json.dumps(tags, ensure_ascii=False))
    text = f',"type":{_quoted(event_type or DEFAULT_EVENT_TYPE)},"tags":{tag_list}'
    if not content_type:
        return text, True
    media_type = content_type.partition(";")[0].strip().lower()
    text += f',"datacontenttype":{_quoted(content_type)}'
    return text, media_type.endswith(("/json", "+json"))


def _metadata_attributes(metadata: dict[str, str]) -> str:
    members = ", ".join([f"{_quoted(name)}: {_quoted(value)}" for name, value in metadata.items()])
    text = ',"metadata":' + _quoted(f"{{{members}}}")  # `json.dumps` takes three times as long
    for name in _TRACING:
        if name in metadata:
            text += f',"{name}":{_quoted(metadata[name])}'
    return text
