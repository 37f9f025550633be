"""Encode a row in a format, and decode its record as a projection would."""

from bridge.records.encoder import RowEncoder
from bridge.records.formats.decoder import PayloadDecoder
from bridge.records.formats.formatter import Formatter
from bridge.records.inbound import InboundRecord, decode
from bridge.records.topic_names import TopicNames
from tests.records.rows import facts

SOURCE = "/shop/orders"


def encoded(row, record_format, *transforms, **topic):
    """Return the `EncodedRow`."""
    names = TopicNames(app="shop", journal="orders", template="{tag}")
    encoder = RowEncoder(names, SOURCE, formatter=Formatter(SOURCE, record_format, transforms))
    (found,) = encoder.encode([row], {tag: facts(tag, **topic) for tag in row.tags}, 0)
    return found


def record_of(row, record_format, *transforms):
    found = encoded(row, record_format, *transforms)
    assert found.problem is None
    return found.records[0]


def header_bytes(record):
    return [(name, v.encode() if isinstance(v, str) else v) for name, v in record.headers]


def event_of(record, fetch=None):
    inbound = InboundRecord(record.topic, 0, 0, record.key, record.value, header_bytes(record))
    decoder = PayloadDecoder(fetch)
    decoder.load(decoder.unknown_schemas([(inbound.value, inbound.headers)]))
    return decode(inbound, "orders", decoder)
