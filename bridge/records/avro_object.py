"""Strict Avro single-object encoding, in which each value identifies its schema version."""

import io
import json
from collections.abc import Callable
from functools import cached_property
from pathlib import Path
from typing import Any

from fastavro import parse_schema, schemaless_reader, schemaless_writer
from fastavro.schema import fingerprint, to_parsing_canonical_form

import bridge
from bridge.errors import OperatorError

__all__ = ["AvroObject", "Record", "schema_text"]

Record = dict[str, Any]
"""A decoded Avro record."""

_MARKER = b"\xc3\x01"
_HEADER_LENGTH = 10


class AvroObject:
    """The codec for one kind of value.

    Args:
        what: the name of the kind, for error messages.
        files: the schema files, newest first. Old schemas must stay, so that old values can be
            read.
    """

    def __init__(self, what: str, *files: str) -> None:
        self._what = what
        self._files = files

    def encode(self, record: Record) -> bytes:
        """Encode a record with the newest schema."""
        header, schema = next(iter(self._schemas.items()))
        out = io.BytesIO()
        out.write(header)
        schemaless_writer(out, schema, record, strict=True)
        return out.getvalue()

    def decode[T](self, data: bytes, convert: Callable[[Record], T]) -> T:
        """Decode a record of any known schema, and return `convert(record)`.

        Raises:
            OperatorError: this version does not know the schema, or the record is corrupt.
        """
        header = data[:_HEADER_LENGTH]
        schema = self._schemas.get(header)
        if schema is None:
            raise OperatorError(
                f"a {self._what} record begins with {header.hex()}: no {self._what} schema that "
                "this version knows",
                "run the version of bridge that wrote it, or a later one",
                code="state-unreadable",
            )
        body = io.BytesIO(data[_HEADER_LENGTH:])
        try:
            record: Any = schemaless_reader(body, schema, None)
            if body.tell() < len(data) - _HEADER_LENGTH:
                raise ValueError("it has trailing bytes")
            return convert(record)
        except (EOFError, ValueError, IndexError, KeyError, TypeError) as e:
            raise OperatorError(
                f"a {self._what} record of {len(data)} bytes cannot be read ({e})",
                f"another producer wrote to the {self._what} topic, or it is corrupt; restore it",
                code="state-unreadable",
            ) from e

    @cached_property
    def _schemas(self) -> dict[bytes, Any]:
        """Single-object header → parsed schema, newest first."""
        return dict(_load(name) for name in self._files)


def schema_text(name: str) -> str:
    """Return one of the package's own schema files."""
    package = Path(bridge.__file__).parent
    installed = package / "schemas" / name
    path = installed if installed.exists() else package.parent / "schemas" / name
    return path.read_text(encoding="utf-8")


def _load(name: str) -> tuple[bytes, Any]:
    schema = json.loads(schema_text(name))
    print_ = fingerprint(to_parsing_canonical_form(schema), "CRC-64-AVRO")
    return _MARKER + bytes.fromhex(print_), parse_schema(schema)
