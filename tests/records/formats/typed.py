"""Build Avro schemas, and publish payloads with them."""

import json

from bridge.records.formats.avro.schema import AvroSchema
from bridge.records.formats.avro.times import TimeRules
from bridge.records.formats.avro.typed import TypedAvroFormat
from tests.records.formats.encoding import encoded, event_of
from tests.records.rows import row


def record(record_name="Paid", **fields):
    """Return a record's schema; a field is its type, or (type, default)."""
    listed = [
        {"name": name, "type": kind[0], "default": kind[1]}
        if isinstance(kind, tuple)
        else {"name": name, "type": kind}
        for name, kind in fields.items()
    ]
    return {"type": "record", "name": record_name, "namespace": "shop", "fields": listed}


def enum(name, *symbols):
    return {"type": "enum", "name": name, "symbols": list(symbols)}


def logical(name, kind=None, **more):
    kind = kind or ("int" if name in ("date", "time-millis") else "long")
    return {"type": kind, "logicalType": name, **more}


def encode(schema, payload, event_type="Paid", **times):
    """Return the `EncodedRow`; `schema` is JSON or an `AvroSchema`."""
    schema = schema if isinstance(schema, AvroSchema) else AvroSchema(json.dumps(schema))
    typed = TypedAvroFormat({"Paid": schema}, lambda *_: 1, TimeRules(**times))
    return encoded(row(payload=payload.encode(), event_type=event_type), typed)


def handled(schema, payload, **times):
    """Return the JSON that a projection's handler gets."""
    schema = schema if isinstance(schema, AvroSchema) else AvroSchema(json.dumps(schema))
    found = encode(schema, payload, **times)
    assert found.problem is None
    return json.loads(event_of(found.records[0], lambda *_: schema).payload)
