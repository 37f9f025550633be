"""Convert raw columns to a `JournalRow`, in the same way for every SQL database.

Conversion never raises: a value that no event can hold gives an `UnreadableRow`, which is parked.
"""

import json
import re
import sys
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache, partial
from itertools import islice
from typing import Any

import simplejson

from bridge.core.model.columns import Rows, SortKeys
from bridge.core.model.limits import MAX_ID_BYTES, STAND_IN_PREFIX, stand_in_id
from bridge.core.model.rows import JournalRow, UnreadableRow, new_row
from bridge.errors import shortened
from bridge.journals.shared.rows.raw import SORT_KEY, RawFields, RawRow, fields_of, key_of
from bridge.layouts import Layout, TagColumn, TagFormat, reference
from bridge.layouts.references import PLACED_PREFIX, member_at
from bridge.records.formats.exact_json import JsonNumber

__all__ = [
    "BAD_VALUE",
    "PROBLEM_PREFIX",
    "RAW_PREFIX",
    "RowMaker",
    "RowMapper",
    "distinct_tags",
    "manifest",
    "metadata_parser",
    "tag_parser",
    "usable_id",
]

RowMaker = Callable[[RawRow, bytes | None], JournalRow]

RAW_PREFIX = "raw:"
"""Marks a value that SQL left unparsed, because parsing could fail the statement.

In tags with a path, the whole column follows. In metadata of a layout with both header columns and
a metadata column, a JSON object of the headers follows, and then the metadata column.
"""

PROBLEM_PREFIX = "problem:"
"""In place of metadata: SQL could not read the event, for the reason that follows."""

BAD_VALUE = (ValueError, TypeError, AttributeError, RecursionError)
"""What the parsers raise for a value that no event can hold."""

_Tags = tuple[str, ...]
_Metadata = tuple[tuple[str, str], ...]

_MAX_CACHED = 10_000
_MAX_CACHED_LENGTH = 1_000
_INT64 = range(-(2**63), 2**63)
_DECODER = json.JSONDecoder(parse_float=JsonNumber)  # a float would round
_ENCODER = simplejson.JSONEncoder(ensure_ascii=False, allow_nan=True)
_PLAIN = r'"([^"\\\x00-\x1f]+)"'  # a JSON string that is not empty and has no escapes
_ONE_PLAIN_MEMBER = re.compile(rf"\{{{_PLAIN}: ?{_PLAIN}\}}")


class RowMapper:
    """The `RowMaker` of a layout, which can also convert many ordinary rows at once."""

    def __init__(self, layout: Layout) -> None:
        self._tags_of = _cached(tag_parser(layout))
        self._metadata_of = metadata_parser(layout)
        self._typed_payload = layout.typed_payload
        self._stores_type = layout.content_type_column is not None
        self._content_type = layout.content_type

    def __call__(self, raw: RawRow, payload: bytes | None) -> JournalRow:
        """Convert any row."""
        pid, number, _, _, tags, timestamp, event_type, media_type, metadata = raw[:SORT_KEY]
        if self._typed_payload:
            event_type = manifest(payload)
        if not self._stores_type:
            media_type = media_type or self._content_type
        key = raw[SORT_KEY:]
        try:
            if (
                type(number) is int is type(timestamp)
                and 0 <= number < 2**63
                and ((pid.isascii() and len(pid) <= MAX_ID_BYTES) or usable_id(pid) is pid)
                and not pid.startswith(STAND_IN_PREFIX)
            ):
                tags = self._tags_of(tags) if tags else ()
                metadata = self._metadata_of(metadata) if metadata else ()
                return new_row(
                    (pid, number, payload, tags, timestamp, event_type, media_type, metadata, key)
                )
        except BAD_VALUE:
            pass  # the checks below name the column
        row = JournalRow("", 0, payload, (), 0, event_type, media_type, (), key)
        return _checked_row(fields_of(raw), row, self._tags_of, self._metadata_of)

    def of_columns(self, columns: Sequence[Sequence[Any]]) -> Rows | None:
        """Convert the columns of raw rows that have payloads; None if any row is unusual."""
        ids, numbers, payloads, _, tags, times, event_types, media_types, metadata = columns[
            :SORT_KEY
        ]
        try:
            if not (
                {*map(type, numbers), *map(type, times)} == {int}
                and min(numbers) >= 0
                and max(numbers) < 2**63
                and _are_usable_ids(ids)
            ):
                return None
            tags_of = {text: self._tags_of(text) if text else () for text in set(tags)}
            pairs = [self._metadata_of(text) if text else () for text in metadata]
        except BAD_VALUE:
            return None
        if self._typed_payload:
            may_have_type = b'"_' in b"".join(payloads)
            event_types = list(map(manifest, payloads)) if may_have_type else [None] * len(ids)
        if not self._stores_type:
            media_types = [media_type or self._content_type for media_type in media_types]
        keys = SortKeys(columns[SORT_KEY:]) if columns[SORT_KEY:] else [()] * len(ids)
        tags = list(map(tags_of.__getitem__, tags))
        return Rows(ids, numbers, payloads, tags, times, event_types, media_types, pairs, keys)


def _are_usable_ids(ids: Sequence[str]) -> bool:
    """Return False also in some cases of doubt. Raises one of `BAD_VALUE` for a bad id."""
    joined = "".join(ids)
    joined.encode()
    most_bytes = max(map(len, ids)) * (1 if joined.isascii() else 4)
    return most_bytes <= MAX_ID_BYTES and STAND_IN_PREFIX not in joined


def _checked_row(
    raw: RawFields,
    row: JournalRow,
    tags_of: Callable[[str], _Tags],
    metadata_of: Callable[[str], _Metadata],
) -> JournalRow:
    """Fill in `row` column by column, and report the first column that cannot be converted."""
    problems: list[str] = []
    pid, number = usable_id(raw.persistence_id), _integer(raw.sequence_nr)
    if number is None or number not in _INT64:
        problems.append(
            f"the sequence number {_quoted(raw.sequence_nr)} of {_quoted(raw.persistence_id)} "
            "is not an integer"
        )
        pid, number = None, 0
    elif pid is None or pid.startswith(STAND_IN_PREFIX):
        problems.append(_id_problem(raw.persistence_id))
    if pid is None:  # such rows have no entity: each is parked by itself
        pid = stand_in_id(ascii((key_of(raw), row.place)).encode())
    timestamp = _integer(raw.timestamp_ms, exact=False)
    if timestamp is None:
        value = "" if raw.timestamp_ms is None else f" {_quoted(raw.timestamp_ms)}"
        problems.append(f"its time{value} is infinite, out of range or no time")
    tags: _Tags | None = None
    metadata: _Metadata = ()
    try:
        tags = tags_of(raw.tags) if raw.tags else ()
    except BAD_VALUE as e:
        problems.append(f"its tags {_quoted(raw.tags)} cannot be read: {_cause(e)}")
    try:
        metadata = metadata_of(raw.metadata) if raw.metadata else ()
    except BAD_VALUE as e:
        if isinstance(raw.metadata, str) and raw.metadata.startswith(PROBLEM_PREFIX):
            problems.insert(0, raw.metadata.removeprefix(PROBLEM_PREFIX))
        else:
            problems.append(f"its metadata {_quoted(raw.metadata)} cannot be read: {_cause(e)}")
    row = row._replace(
        persistence_id=pid,
        sequence_nr=number,
        tags=tags or (),
        timestamp_ms=timestamp or 0,
        metadata=metadata,
    )
    # A trigger that could not read its row leaves a stand-in without tags.
    known = tags is not None and not (raw.tags is None and pid.startswith(STAND_IN_PREFIX))
    return UnreadableRow.of(row, problems[0], tags_known=known) if problems else row


def usable_id(value: object) -> str | None:
    """Return a persistence id, or its stand-in if it is too long or invalid; None for no string."""
    if not isinstance(value, str):
        return None
    try:
        encoded = value.encode()
    except UnicodeEncodeError:
        return stand_in_id(value.encode("utf-8", "surrogateescape"))
    return value if len(encoded) <= MAX_ID_BYTES else stand_in_id(encoded)


def _id_problem(value: object) -> str:
    if isinstance(value, str) and value.startswith(f"{STAND_IN_PREFIX}duplicate"):
        return "another event has the same persistence id and sequence number"
    if isinstance(value, str) and value.startswith(f"{STAND_IN_PREFIX}uncopied"):
        return "the trigger could not read its row after a column changed; the payload is that row"
    if isinstance(value, str) and value.startswith(STAND_IN_PREFIX):
        return (
            f"its persistence id is NULL, invalid or longer than {MAX_ID_BYTES} bytes "
            "(255 characters with the trigger on MySQL), or its sequence number is NULL or no "
            "integer"
        )
    value_text = "NULL" if value is None else _quoted(value)
    return f"its persistence id {value_text} is not a valid string of at most {MAX_ID_BYTES} bytes"


def _integer(value: object, *, exact: bool = True) -> int | None:
    """Convert a number of any type that drivers return; None if it is not an integer."""
    if isinstance(value, int | float | Decimal):
        with suppress(ValueError, OverflowError):
            whole = int(value)
            return whole if whole == value or not exact else None
    return None


def _quoted(value: object) -> str:
    return shortened(repr(value))


def _cause(error: Exception) -> str:
    return "it is nested too deeply" if isinstance(error, RecursionError) else shortened(str(error))


def distinct_tags(layout: Layout, texts: Iterable[str | None], limit: int) -> list[str]:
    """Return up to `limit` tags of tags columns, sorted. Invalid columns are skipped."""
    parse, found = tag_parser(layout), dict[str, None]()
    for text in filter(None, texts):
        with suppress(*BAD_VALUE):
            found |= dict.fromkeys(parse(text))
    return sorted(islice(found, limit))


def tag_parser(layout: Layout) -> Callable[[str], _Tags]:
    """Return the parser of a raw row's tags."""
    tags = layout.tags
    if not isinstance(tags, TagColumn) or tags.prefixes:
        return _json_tags
    members = tuple(tags.path.split(".")[1:]) if tags.path else reference(tags.column).members
    if members:
        return partial(_tags_at, members, "value" if tags.path else tags.format)
    return _joined_tags if tags.format == "commas" else _json_tags


def _joined_tags(text: str) -> _Tags:
    return tuple(dict.fromkeys(tag for tag in text.split(",") if tag))


def _json_tags(text: str) -> _Tags:
    return _tag_list(json.loads(text))


def _tags_at(members: tuple[str, ...], form: TagFormat, text: str) -> _Tags:
    if not text.startswith(RAW_PREFIX):
        return _json_tags(text)  # the database has followed the path
    found = member_at(text.removeprefix(RAW_PREFIX), members)
    if not isinstance(found, str) or form == "value":
        return _tag_list(found)
    if form == "category":
        return _tag_list(found.partition("-")[0])
    return _joined_tags(found) if form == "commas" else _json_tags(found)


def _tag_list(found: object) -> _Tags:
    tags = [found] if isinstance(found, str) else [] if found is None or found == {} else found
    if not isinstance(tags, list) or not all(isinstance(tag, str) for tag in tags):
        raise ValueError("it is neither a string nor a list of strings")
    return tuple(dict.fromkeys(tag for tag in tags if tag))


def metadata_parser(layout: Layout, *, column_alone: bool = False) -> Callable[[str], _Metadata]:
    """Return the parser of a raw row's metadata, or of the metadata column without the headers."""
    parse = _own_metadata if layout.is_own else _foreign_metadata
    if layout.carried and layout.metadata and not column_alone:
        parse = _headers_and_metadata
    one_member: Callable[[str], Any] = _ONE_PLAIN_MEMBER.fullmatch
    # An event id or a trace context is usually all there is; matching it is faster than parsing.
    return lambda text: (found.groups(),) if (found := one_member(text)) else parse(text)


def _own_metadata(text: str) -> _Metadata:
    metadata = _json_object(text)
    if not all(isinstance(value, str) for value in metadata.values()):
        raise ValueError("it has a value that is not a string")
    return tuple(sorted(metadata.items()))


def _foreign_metadata(text: str) -> _Metadata:
    return _as_headers(_json_object(text))


def _headers_and_metadata(text: str) -> _Metadata:
    if not text.startswith(RAW_PREFIX):
        return _foreign_metadata(text)  # the database has merged them
    headers, end = _DECODER.raw_decode(text, len(RAW_PREFIX))
    present = {name: value for name, value in headers.items() if value is not None}
    return _as_headers(_json_object(text[end:] or "null") | present)


def _json_object(text: str) -> dict[str, Any]:
    found = _DECODER.decode(text)
    # PHP and Ruby write an empty map as [].
    if found not in (None, []) and not isinstance(found, dict):
        raise ValueError("it is no JSON object")
    return found or {}


def _shared(name: str) -> str:
    """Let queued rows share the names of placed columns, which are few. Parsing copies them."""
    return sys.intern(name) if name.startswith(PLACED_PREFIX) else name


def _as_headers(metadata: dict[str, Any]) -> _Metadata:
    """Encode values that are not strings as JSON; leave out null, and empty headers."""
    return tuple(
        (_shared(name), value if isinstance(value, str) else _ENCODER.encode(value))
        for name, value in sorted(metadata.items())
        if value is not None and (value != "" or name.startswith(PLACED_PREFIX))
    )


def manifest(payload: bytes | None) -> str | None:
    """Return the type of an adapted (``_t``) or custom-serialized event; None for a plain one."""
    if payload is None or b'"_' not in payload:  # one search rules out most payloads
        return None
    if b'"_t"' not in payload and b'"__serialized__"' not in payload:
        return None
    try:
        event = json.loads(payload)
    except ValueError, RecursionError:
        return None  # the payload is published unchanged, with an unknown type
    if not isinstance(event, dict):
        return None
    serialized = event.get("__serialized__")
    if isinstance(serialized, dict):
        event = {"_t": serialized.get("manifest")}
    manifest = event.get("_t")
    return manifest if isinstance(manifest, str) and manifest else None


def _cached(parse: Callable[[str], _Tags]) -> Callable[[str], _Tags]:
    """Cache short results: a journal has few distinct tag lists."""
    cached = lru_cache(_MAX_CACHED)(parse)
    return lambda text: cached(text) if len(text) <= _MAX_CACHED_LENGTH else parse(text)
