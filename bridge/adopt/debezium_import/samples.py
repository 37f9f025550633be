"""Read recent records of the connector's topics, and recognise the converters that wrote them."""

from collections.abc import Sequence
from itertools import islice
from typing import Final

from bridge.config import Config
from bridge.kafka.admin.log_ranges import LogRangeReader
from bridge.kafka.client.errors import kafka_errors, outage
from bridge.kafka.consume.ranges import LogRecord, RangeReader, SilenceLimit
from bridge.kafka.factory import kafka_settings, kafka_topics, topic_names
from bridge.records.cut_over import ID_HEADER, is_connector_record

__all__ = ["converters_of", "recent_records"]

_TOPICS: Final = 200
_PARTITIONS: Final = 1_000
_OFFSETS: Final = 5
"""At the end of each partition. A transaction marker takes one."""

_KEPT_BYTES: Final = 100
_LIMIT: Final = SilenceLimit(10, lambda tp, *_: outage(f"no response about {tp[0]}[{tp[1]}]"))
_PREFIX_HEADER: Final = "__debezium.context.connectorLogicalName"


def recent_records(config: Config, topic_prefix: str | None) -> list[LogRecord]:
    """Return the router's last records in the journal's topics, with the start of each value.

    Args:
        topic_prefix: excludes other connectors' records, if they name theirs in a header.

    Raises:
        BridgeError: Kafka cannot be read.
    """
    [journal] = config.journals
    settings, topics = kafka_settings(config), kafka_topics(config)
    routed = filter(topic_names(config, journal).routes_to, topics.existing())
    found = topics.identities(islice((n for n in routed if not n.startswith("__")), _TOPICS))
    partitions = sorted((n, name) for name, topic in found.items() for n in range(topic.partitions))
    ranges = LogRangeReader(settings).ranges((name, n) for n, name in partitions[:_PARTITIONS])
    ends = {tp: (max(log.start, log.end - _OFFSETS), log.end) for tp, log in ranges.items()}
    own = (topic_prefix or "").encode()
    with (
        kafka_errors("reading the connector's records"),
        RangeReader(settings, _LIMIT, stop_at_eof=True, bulk=True) as reader,
    ):
        return [
            record._replace(value=record.value and record.value[:_KEPT_BYTES])
            for record in reader.records(ends)
            if is_connector_record(record.headers)
            and own in record.headers.get(_PREFIX_HEADER, own)  # it may be JSON
        ]


def converters_of(records: Sequence[LogRecord], part: str, *, structured: bool) -> set[str]:
    """Return the converters that have written the ``key``, ``value`` or ``header`` of records.

    A number is the same in JSON and as a string, and counts as a string.

    Args:
        structured: the router passes structs to the converter.
    """
    written = (
        {"key": record.key, "value": record.value, "header": record.headers[ID_HEADER]}[part]
        for record in records
    )
    return {_converter(data, structured) for data in written if data and data != b"null"}


def _converter(data: bytes, structured: bool) -> str:
    if data.startswith(b"\0"):
        return "avro"
    if data.startswith(b'{"schema":{"type":'):
        return "json-schemas"
    return "json" if data.startswith((b'"', b"{") if structured else b'"') else "string"
