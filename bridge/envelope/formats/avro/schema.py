"""An Avro schema, and a folder with one for each event type."""

import io
import json
from collections.abc import Iterator
from hashlib import sha256
from pathlib import Path
from typing import Any, cast

from fastavro import parse_schema, schemaless_reader, schemaless_writer
from fastavro.schema import SchemaParseException, to_parsing_canonical_form

from bridge.documents import LimitError, parse_json, read_limited
from bridge.envelope.formats.avro.from_json import Converter, converter_of
from bridge.errors import ConfigError, shortened

__all__ = ["AvroSchema", "load_schemas"]

_TYPE_ATTRIBUTE = "eventType"
_INVALID = (SchemaParseException, ValueError, KeyError, TypeError, AttributeError, RecursionError)


class AvroSchema:
    """A schema. Two instances are equal only if they are the same object.

    Attributes:
        text: the schema as it is registered.
        name: the record's full name; for another type, the start of its text.
        is_record: its top level is a record.
        event_type: its attribute ``eventType``, if it has one.
        fingerprint: equal for schemas under which the same bytes mean the same.
        from_json: converts parsed JSON to the argument of `write`.

    Raises:
        ValueError: the text is not a schema, or exceeds a limit.
    """

    def __init__(self, text: str) -> None:
        try:
            source = parse_json(text)
            parsed = cast("dict[str, Any]", parse_schema(source))
            canonical = to_parsing_canonical_form(source)
            self.from_json: Converter = converter_of(parsed)
        except LimitError:
            raise
        except _INVALID as e:
            raise ValueError(f"{type(e).__name__}: {shortened(str(e))}") from e
        self._logical = parsed
        # The canonical form has no logical types, so fastavro writes the values as they are given.
        self._physical = parse_schema(json.loads(canonical))
        self.text = json.dumps(source, separators=(",", ":"))
        self.is_record = isinstance(source, dict) and source.get("type") == "record"
        self.name: str = parsed["name"] if self.is_record else shortened(self.text)
        self.event_type: object = source.get(_TYPE_ATTRIBUTE) if self.is_record else None
        meaning = json.dumps([canonical, *_logical_types(source)])
        self.fingerprint = sha256(meaning.encode()).hexdigest()[:16]

    def write(self, datum: object) -> bytes:
        """Encode a datum that has the underlying values of logical types."""
        out = io.BytesIO()
        schemaless_writer(out, self._physical, datum)
        return out.getvalue()

    def read(self, data: bytes) -> Any:
        """Decode a datum, with logical types as Python's. Raises ValueError if it is malformed."""
        body = io.BytesIO(data)
        try:
            datum = schemaless_reader(body, self._logical, None)
        except (EOFError, IndexError, OverflowError, MemoryError) as e:
            raise ValueError(f"it is not a {self.name}") from e
        if body.tell() < len(data):
            raise ValueError(f"it is longer than a {self.name}")
        return datum


def load_schemas(folder: Path) -> dict[str, AvroSchema]:
    """Read a folder's ``.avsc`` files, by event type: their ``eventType``, or else their name.

    Raises:
        ConfigError: there are none, one is invalid, or two are for the same type.
    """
    files = sorted(folder.glob("*.avsc"))
    if not files:
        what = "has no .avsc files" if folder.is_dir() else "is not a folder"
        raise ConfigError(
            f"records.schemas: {folder.absolute()} {what}",
            "name a folder with a file TYPE.avsc for each event type",
        )
    schemas: dict[str, AvroSchema] = {}
    problems = []
    for file in files:
        try:
            with file.open("rb") as opened:
                schema = AvroSchema(read_limited(opened).decode("utf-8-sig"))
        except (OSError, ValueError) as e:
            problems.append(f"{file}: {e}")
            continue
        event_type = file.stem if schema.event_type is None else schema.event_type
        if not schema.is_record:
            problems.append(f'{file}: its top level must have "type": "record"')
        elif not isinstance(event_type, str):
            problems.append(f"{file}: {_TYPE_ATTRIBUTE} must be a string")
        elif schemas.setdefault(event_type, schema) is not schema:
            problems.append(f"{file}: another file is for event type {event_type!r} too")
    if problems:
        raise ConfigError(
            "records.schemas: " + "; ".join(problems),
            "each file must be the complete Avro schema of one event type",
        )
    return schemas


def _logical_types(schema: object) -> Iterator[object]:
    """Yield the logical type of each part of a schema, which the canonical form omits."""
    if isinstance(schema, list):
        for part in schema:
            yield from _logical_types(part)
    elif not isinstance(schema, dict):
        yield None
    elif "logicalType" in schema and isinstance(schema["type"], str):
        yield schema["logicalType"], schema.get("precision"), schema.get("scale", 0)
    else:
        for key in ("type", "fields", "items", "values"):
            if key in schema:
                yield from _logical_types(schema[key])
