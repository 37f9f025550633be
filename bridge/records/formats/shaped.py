"""Records in the shape that `records.value` and `records.headers` state (decision 151).

The payload's text is copied into the value unchanged. The header ``bridge_wrapping`` says where it
is, so that a projection gets the stored payload back without knowing the shape.
"""

import json
from base64 import b64decode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import repeat
from json.encoder import encode_basestring
from typing import Any, Final, Literal

from bridge.core.model.rows import JournalRow
from bridge.records.formats.base import (
    Payload,
    RecordFormat,
    UnencodableError,
    Written,
    WrittenBlock,
    last_raw_headers,
)
from bridge.records.formats.exact_json import are_json, is_json, json_text
from bridge.records.formats.placed_headers import HeaderPlacement
from bridge.records.formats.shape_parts import (
    PartWriter,
    ShapePart,
    SourceBlock,
    SourceValues,
    base64_text,
)
from bridge.records.header_columns import HeaderColumn
from bridge.records.headers import CONTENT_TYPE_HEADER, WRAPPING_HEADER, Header, encode_nul_values
from bridge.records.outbound import OutboundRecord

__all__ = ["MERGED", "SHAPED", "MemberPath", "Shape", "ShapedFormat", "decode_shaped"]

SHAPED: Final = "shaped"
MERGED: Final = "*"
"""In place of a member's name: the payload's members."""

MemberPath = tuple[str, ...]
"""The names that lead from the value to a member."""

_Embedding = Literal["json", "string", "base64", "members"]
"""The value holds the payload as JSON, in a string, or as the text between its braces."""

_PAYLOAD_MARK: Final = "\0"
"""Encloses the payload while the value is put together. JSON has this character only escaped."""

_JSON: Final = "application/json"
_BLANK: Final = " \t\r\n"
_MAX_HEADER_COLUMNS: Final = 32
"""If the metadata of a block's rows has more distinct names, most columns would be empty."""


@dataclass(frozen=True)
class Shape:
    """The records of a journal.

    Attributes:
        members: those of the value; without any, the value is the payload.
        carriers: the names in a row's metadata that only carry a column, and are not published.
        source_uri: the journal's ``ce_source``.
        has_times: the table has a time column.
    """

    members: Mapping[MemberPath, ShapePart]
    headers: Mapping[str, ShapePart]
    carriers: Sequence[str]
    source_uri: str
    has_times: bool

    def id_prefix(self, row: JournalRow) -> str:
        """With the time, an id that is used again after TRUNCATE gives another UUID."""
        time_ms = row.timestamp_ms if self.has_times else ""
        return f"{self.source_uri}/{row.persistence_id}/{time_ms}"


class ShapedFormat(RecordFormat):
    """Takes the columns from the row's metadata."""

    def __init__(self, shape: Shape) -> None:
        self.name = SHAPED if shape.members else "raw"
        self._value = _ValueWriter(shape) if shape.members else None
        self._headers = [
            (name, PartWriter(part, f"the header {name}", shape.id_prefix))
            for name, part in shape.headers.items()
        ]
        self._placement = HeaderPlacement(list(shape.headers), shape.carriers)
        self.keeps_envelope = self._placement.keeps_own

    def write(self, row: JournalRow, topic: str) -> Written:  # noqa: ARG002
        value, headers = self._written(row, last_raw_headers(row))
        return value, encode_nul_values(headers)

    def write_block(self, rows: Sequence[JournalRow]) -> WrittenBlock | None:
        if self._placement.moves_headers or {row.content_type for row in rows} != {_JSON}:
            return None
        block = SourceBlock(rows)
        names = self._placement.other_names(sorted(set().union(*block.metadata)))
        if len(names) > _MAX_HEADER_COLUMNS:
            return None
        try:
            placed = [HeaderColumn(name, part.as_headers(block)) for name, part in self._headers]
            payloads: list[Any] = [row.payload for row in rows]
            values, wrappings = self._value.write_block(block) if self._value else (payloads, [])
        except UnencodableError:
            return None  # `write` finds the row
        if any("\0" in "".join(filter(None, column.texts)) for column in placed):
            return None  # `write` protects it from librdkafka
        headers = [HeaderColumn(CONTENT_TYPE_HEADER, [_JSON] * len(rows))]
        headers += [HeaderColumn(name, block.texts(name)) for name in names]
        headers += placed
        if any(wrappings):
            headers.append(HeaderColumn(WRAPPING_HEADER, wrappings))
        return WrittenBlock(values, headers)

    def rewrite(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        value, headers = self._written(row, record.headers)
        return record._replace(value=value, headers=encode_nul_values(headers))

    def tombstone(self, row: JournalRow, record: OutboundRecord) -> OutboundRecord:
        headers = self._with_placed(SourceValues(row), record.headers)
        return record._replace(headers=encode_nul_values(headers))

    def _written(self, row: JournalRow, raw_headers: list[Header]) -> Written:
        values = SourceValues(row)
        if self._value is None:
            return row.payload, self._with_placed(values, raw_headers)
        value, wrapping = self._value.write(values)
        if row.content_type != _JSON:
            # The header describes the value, so the wrapping keeps the payload's media type.
            raw_headers = [header for header in raw_headers if header[0] != CONTENT_TYPE_HEADER]
            raw_headers.append((CONTENT_TYPE_HEADER, _JSON))
            if wrapping:
                wrapping += f",{row.content_type or ''}"
        headers = self._with_placed(values, raw_headers)
        if wrapping:
            headers.append((WRAPPING_HEADER, wrapping))
        return value, headers

    def _with_placed(self, values: SourceValues, raw_headers: list[Header]) -> list[Header]:
        headers = self._placement.others(raw_headers)
        for name, writer in self._headers:
            if (text := writer.as_header(values)) is not None:
                headers.append((name, text))
        return headers


@dataclass(frozen=True, slots=True)
class _Member:
    """A member that is a part, an object of further members, or else the payload.

    Attributes:
        prefix: its name in JSON, and a colon.
    """

    name: str
    prefix: str
    writer: PartWriter | None = None
    omit_null: bool = False
    members: list[_Member] | None = None


class _ValueWriter:
    """Writes the JSON object that is a record's value."""

    def __init__(self, shape: Shape) -> None:
        self._shape = shape
        embeddings = {path: _embedding(path, part) for path, part in shape.members.items()}
        with_payload = [path for path, embedding in embeddings.items() if embedding]
        # A projection reads the payload back from the first of these. `MERGED` must be that one,
        # because no `PartWriter` can write it.
        with_payload.sort(key=lambda path: path[-1] != MERGED)
        self._payload_at = with_payload[0] if with_payload else None
        self._embedding = embeddings[with_payload[0]] if with_payload else None
        self._members = list(self._members_below(()))
        omits = any(part.omit_null for part in shape.members.values())
        # Then all values have the same text around their parts, and a block is written by columns.
        self._has_fixed_members = self._embedding == "json" and not omits

    def write(self, values: SourceValues) -> tuple[bytes, str | None]:
        """Return the value, and the value of ``bridge_wrapping`` if the value has the payload."""
        text = self._object(self._members, values)
        if self._embedding is None:
            return _encoded(text), None
        before, payload, after = map(_encoded, text.split(_PAYLOAD_MARK))
        wrapping = f"{self._embedding},{len(before)},{len(before) + len(payload)}"
        return before + payload + after, wrapping

    def write_block(self, block: SourceBlock) -> tuple[Sequence[bytes], Sequence[str | None]]:
        """Return the results of `write` by column."""
        payloads: list[Any] = [row.payload for row in block.rows]
        if not (self._has_fixed_members and are_json(payloads)):
            values, wrappings = zip(*map(self.write, block.by_row), strict=True)
            return values, wrappings
        pieces = list(self._pieces(self._members, block))
        at = pieces.index(None)
        before, after = _joined(pieces[:at]), _joined(pieces[at + 1 :])
        ranges = zip(map(len, before), map(len, payloads), strict=True)
        return (
            list(map(b"".join, zip(before, payloads, after, strict=True))),
            [f"json,{start},{start + size}" for start, size in ranges],
        )

    def _pieces(self, members: list[_Member], block: SourceBlock) -> Iterator[Iterable[str] | None]:
        """Yield the columns of text which, joined, give each row's object; None for the payload."""
        count = len(block.rows)
        for index, member in enumerate(members):
            yield repeat(("," if index else "{") + member.prefix, count)
            if member.writer is not None:
                yield [text or "null" for text in member.writer.as_members(block)]
            elif member.members is not None:
                yield from self._pieces(member.members, block)
            else:
                yield None
        yield repeat("}", count)

    def _members_below(self, parent: MemberPath) -> Iterator[_Member]:
        parts, depth = self._shape.members, len(parent)
        for name in dict.fromkeys(path[depth] for path in parts if path[:depth] == parent):
            path, prefix = (*parent, name), f"{encode_basestring(name)}:"
            if path == self._payload_at:
                yield _Member(name, prefix)
            elif part := parts.get(path):
                writer = PartWriter(part, f"the member {'.'.join(path)}", self._shape.id_prefix)
                yield _Member(name, prefix, writer, part.omit_null)
            else:
                yield _Member(name, prefix, members=list(self._members_below(path)))

    def _object(self, members: list[_Member], values: SourceValues) -> str:
        texts = {}
        for member in members:
            if member.writer is not None:
                text = member.writer.as_member(values)
                if text is not None or not member.omit_null:
                    texts[member.name] = member.prefix + (text or "null")
            elif member.members is not None:
                texts[member.name] = member.prefix + self._object(member.members, values)
            elif member.name == MERGED:
                texts[MERGED] = ""
            else:
                texts[member.name] = member.prefix + _marked(self._embedded_payload(values))
        if MERGED in texts:
            return _merged_object(texts, values)
        return "{" + ",".join(texts.values()) + "}"

    def _embedded_payload(self, values: SourceValues) -> str:
        payload = values.row.payload or b""
        if self._embedding == "json" and is_json(payload):
            return payload.decode()
        if self._embedding == "base64":
            return f'"{base64_text(payload)}"'
        if self._embedding == "string":
            with suppress(UnicodeDecodeError):
                return encode_basestring(payload.decode())
        expected = "JSON" if self._embedding == "json" else "UTF-8"
        raise UnencodableError(f"its payload is not {expected}, which `records.value` needs")


def _merged_object(texts: dict[str, str], values: SourceValues) -> str:
    """Join the texts of the named members, by name, with the payload's members.

    A name must not occur twice in an object, or consumers' parsers would pick either value. So a
    named member replaces the payload's own, as it does when a poller puts it into the parsed JSON.
    """
    try:
        payload = values.document(None)
    except ValueError:
        payload = None
    if not isinstance(payload, dict):
        raise UnencodableError("its payload is no JSON object, which `records.value` needs")
    payload_text = (values.text(None) or "").strip(_BLANK)
    if repeated := (texts.keys() - {MERGED}) & payload.keys():
        named = {name: texts.pop(name) for name in repeated}
        own = {name: json_text({name: value})[1:-1] for name, value in payload.items()}
        members = (named.get(name) or own[name] for name in payload)
        payload_text = "{" + ",".join(members) + "}"
    if not payload:
        del texts[MERGED]
        return "{" + _marked("") + ",".join(texts.values()) + "}"
    texts[MERGED] = _marked(payload_text[1:-1])
    return "{" + ",".join(texts.values()) + "}"


def _embedding(path: MemberPath, part: ShapePart) -> _Embedding | None:
    """Return how a member holds the whole payload; None if it does not."""
    if not part.is_payload:
        return None
    if path[-1] == MERGED:
        return "members"
    if part.form == "text":
        return "string"
    if part.form == "base64":
        return "base64"
    return "json" if part.form == "json" else None


def _marked(payload: str) -> str:
    return f"{_PAYLOAD_MARK}{payload}{_PAYLOAD_MARK}"


def _encoded(text: str) -> bytes:
    # A lone surrogate can only be inside a string, where its escape is valid JSON.
    return text.encode("utf-8", "backslashreplace")


def _joined(pieces: Sequence[Any]) -> list[bytes]:
    """Join columns of text, and encode each row's as `_encoded` does."""
    texts = map("".join, zip(*pieces, strict=True))
    return list(map(str.encode, texts, repeat("utf-8"), repeat("backslashreplace")))


def decode_shaped(value: bytes, headers: Mapping[str, str]) -> Payload:
    """Return the payload in a shaped value, or the value if it lacks that. Raises ValueError."""
    if WRAPPING_HEADER not in headers:
        return Payload(value, _JSON)
    embedding, start, end, *own_type = headers[WRAPPING_HEADER].split(",", 3)
    data = value[int(start) : int(end)]
    if embedding == "members":
        data = b"{" + data + b"}"
    elif embedding == "string":
        data = str(json.loads(data)).encode()
    elif embedding == "base64":
        data = b64decode(data[1:-1], validate=True)
    if not own_type:
        return Payload(data, _JSON)
    return Payload(data, own_type[0] or None)
