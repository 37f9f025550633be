"""`bridge tail`: read and format the records of a tag's topic."""

import base64
from collections.abc import Generator
from typing import Any

from bridge.admin.context import JournalContext
from bridge.admin.text import printable
from bridge.config import Config
from bridge.errors import ConfigError, SetupError
from bridge.kafka.consume.ranges import LogRecord
from bridge.kafka.consume.tail import tail
from bridge.records.formats.decoder import PayloadDecoder
from bridge.records.headers import FORMAT_HEADER

__all__ = ["payload_of", "record_json", "record_text", "tail_tag"]

_PREVIEW_CHARACTERS = 120


def tail_tag(
    config: Config, journal: str, tag: str, *, from_beginning: bool
) -> Generator[LogRecord]:
    """Yield the committed records of the tag's topic as they arrive, forever.

    If there is no such topic, `tag` may also be the name of a topic.

    Raises:
        ConfigError: the tag is not relayed.
        SetupError: its topic does not exist.
        BridgeError: reading failed.
    """
    context = JournalContext(config, journal)
    topic = context.names.of_tag(tag)
    is_missing = topic is None or not context.topics.partition_count(topic)
    if is_missing and context.names.routes_to(tag) and context.topics.partition_count(tag):
        topic = tag
    if topic is None:
        raise ConfigError(f"tag {tag!r} is not relayed", "see topics.include and topics.exclude")
    partitions = context.topics.partition_count(topic)
    if not partitions:
        raise SetupError(
            f"topic {topic} of tag {tag!r} does not exist",
            "the relay creates it with the first event of this tag; check the tag's spelling",
            code="topic-missing",
        )
    yield from tail(context.brokers.settings, topic, partitions, from_beginning=from_beginning)


def payload_of(record: LogRecord, decoder: PayloadDecoder) -> bytes | None:
    """Return the payload inside a formatted record; the value of any other, or if malformed.

    Raises:
        BridgeError: the registry does not give the record's schema.
    """
    if record.value is None or FORMAT_HEADER not in record.headers:
        return record.value
    decoder.load(decoder.unknown_schemas([(record.value, list(record.headers.items()))]))
    headers = {name: value.decode(errors="replace") for name, value in record.headers.items()}
    try:
        return decoder.payload(record.value, headers).data
    except ValueError:
        return record.value


def record_text(record: LogRecord, payload: bytes | None = None) -> str:
    """Format a line: partition, offset, key, id, type, time, size and start of the payload.

    A shape is the user's own envelope, so it is shown whole.
    """
    value = record.value
    shown = None if record.headers.get(FORMAT_HEADER) == b"shaped" else payload
    parts = [
        f"{record.partition}/{record.offset}",
        "-" if record.key is None else _shown(record.key),
        *(_shown(record.headers.get(name, b"-")) for name in ("ce_id", "ce_type", "ce_time")),
        "null" if value is None else f"{len(value)} B  {_preview(shown or value)}",
    ]
    return "  ".join(parts)


def record_json(record: LogRecord, payload: bytes | None = None) -> dict[str, Any]:
    """Return the record as JSON. Bytes that are not UTF-8 go to ``*_base64``."""
    value = record.value
    return {
        "topic": record.topic,
        "partition": record.partition,
        "offset": record.offset,
        "timestamp_ms": record.timestamp_ms,
        **_json("key", record.key),
        "ce_id": _header(record, "ce_id"),
        "ce_type": _header(record, "ce_type"),
        "ce_time": _header(record, "ce_time"),
        "headers": {name: _shown(value) for name, value in record.headers.items()},
        "size": None if value is None else len(value),
        **_json("value", value),
        **(_json("payload", payload) if FORMAT_HEADER in record.headers else {}),
    }


def _json(name: str, data: bytes | None) -> dict[str, str | None]:
    if data is None:
        return {name: None}
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {f"{name}_base64": base64.b64encode(data).decode()}


def _header(record: LogRecord, name: str) -> str | None:
    value = record.headers.get(name)
    return None if value is None else value.decode(errors="backslashreplace")


def _shown(data: bytes) -> str:
    return printable(data.decode(errors="backslashreplace"))


def _preview(data: bytes) -> str:
    # A character has at most four bytes, so the rest need not be decoded.
    text = data[: 4 * _PREVIEW_CHARACTERS].decode(errors="backslashreplace")
    more = "…" if len(text) > _PREVIEW_CHARACTERS or len(data) > 4 * _PREVIEW_CHARACTERS else ""
    return printable(text[:_PREVIEW_CHARACTERS]) + more
