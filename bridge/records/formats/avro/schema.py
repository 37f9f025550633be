"""An Avro schema."""

import io
import json
import re
from collections.abc import Iterator
from functools import cached_property
from hashlib import sha256
from typing import Any

from fastavro import parse_schema, schemaless_reader, schemaless_writer

from bridge.errors import shortened
from bridge.records.formats.avro.binary import binary_schema
from bridge.records.formats.avro.linking import SharedTypes, link
from bridge.records.formats.avro.model import NAMED, AvroType
from bridge.records.formats.avro.rules import ignored_parts, violations
from bridge.records.formats.avro.to_json import reader_of

__all__ = ["AvroSchema", "without_comments"]

_STRING_OR_COMMENT = re.compile(r'("(?:[^"\\]|\\.)*+"?)|//[^\n\r]*|/\*.*?(\*/|\Z)', re.DOTALL)


class AvroSchema:
    """A schema. Two instances are equal only if they are the same object.

    Args:
        shared: the types of other schemas that it may refer to.
        lenient: accept a schema that Java refuses, if records can be encoded with it. Registries
            hold such schemas, and topics hold their records.

    Attributes:
        text: the schema as it is registered: self-contained, its attributes in the given order.
        name: the full name of a named type; for another type, the start of its text.
        type: its top level.
        imported: the full names of the shared types in it.
        fingerprint: equal for schemas under which the same bytes mean the same.

    Raises:
        ValueError: the text is not a schema, or exceeds a limit.
    """

    def __init__(
        self, text: str, shared: SharedTypes | None = None, *, lenient: bool = False
    ) -> None:
        try:
            source, self._types, self.imported = link(
                json.loads(without_comments(text)), shared or {}
            )
            self.type = self._types[0]
            self.text = json.dumps(source, separators=(",", ":"))
            canonical = json.dumps(
                _canonical(self.type, set()), separators=(",", ":"), ensure_ascii=False
            )
            meaning = json.dumps([canonical, *_logical_types(source)])
            self._binary = parse_schema(binary_schema(self.type))
            self._to_json = reader_of(self.type)
        except RecursionError:
            raise ValueError("its types are nested too deeply") from None
        self.name = self.type.name if self.type.kind in NAMED else shortened(self.text)
        self.fingerprint = sha256(meaning.encode()).hexdigest()[:16]
        if not lenient and self.problem:
            raise ValueError(self.problem)

    @cached_property
    def problem(self) -> str | None:
        """The first reason why Java's Avro library refuses it. Raises `LimitError`."""
        try:
            json.dumps(json.loads(self.text), allow_nan=False)
        except ValueError:
            return "it holds a number that JSON does not allow, such as NaN"
        return next(violations(self._types), None)

    @property
    def warnings(self) -> list[str]:
        """The parts of it that readers ignore."""
        return list(dict.fromkeys(ignored_parts(self._types)))

    def write(self, datum: object) -> bytes:
        """Encode plain values. Enums and unions with several choices need a `JsonConverter`."""
        out = io.BytesIO()
        schemaless_writer(out, self._binary, datum)
        return out.getvalue()

    def read(self, data: bytes) -> Any:
        """Decode a datum, as the argument of `write_json`. Raises ValueError if it is malformed."""
        body = io.BytesIO(data)
        try:
            datum = schemaless_reader(body, self._binary, None)
        except (EOFError, IndexError, OverflowError, MemoryError) as e:
            raise ValueError(f"it is not a {self.name}") from e
        if body.tell() < len(data):
            raise ValueError(f"it is longer than a {self.name}")
        return self._to_json(datum)


def without_comments(text: str) -> str:
    """Replace the comments that Java allows in a schema with spaces, keeping all positions."""

    def blank(found: re.Match[str]) -> str:
        is_comment = not found[1] and found[2] != ""  # an unclosed one stays, as a syntax error
        return re.sub(r"[^\n]", " ", found[0]) if is_comment else found[0]

    blanked = _STRING_OR_COMMENT.sub(blank, text).rstrip()
    return blanked + text[len(blanked) :]  # Java allows none after the schema


def _canonical(avro_type: AvroType, defined: set[AvroType]) -> object:
    """Return Avro's Parsing Canonical Form, as JSON values."""
    parts = [_canonical(part, defined) for part in avro_type.parts]
    if avro_type.kind == "union":
        return parts
    if parts:
        return {
            "type": avro_type.kind,
            "items" if avro_type.kind == "array" else "values": parts[0],
        }
    if avro_type.kind not in NAMED or avro_type in defined:
        return avro_type.name
    defined.add(avro_type)
    named: dict[str, object] = {"name": avro_type.name, "type": avro_type.kind}
    if avro_type.kind == "record":
        fields = [{"name": f.name, "type": _canonical(f.type, defined)} for f in avro_type.fields]
        return named | {"fields": fields}
    key = "symbols" if avro_type.kind == "enum" else "size"
    return named | {key: avro_type.attributes[key]}


def _logical_types(schema: object) -> Iterator[object]:
    """Yield the logical type of each part of a schema, which the canonical form omits."""
    if isinstance(schema, list):
        for part in schema:
            yield from _logical_types(part)
    elif not isinstance(schema, dict):
        yield None
    elif "logicalType" in schema and isinstance(schema.get("type"), str):
        yield schema["logicalType"], schema.get("precision"), schema.get("scale", 0)
    else:
        for key in ("type", "fields", "items", "values"):
            if key in schema:
                yield from _logical_types(schema[key])
