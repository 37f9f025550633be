"""One header or one member of a shaped record: where it comes from, and how it is written."""

import re
from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property
from json.encoder import encode_basestring
from typing import Any, Final, Literal, NamedTuple
from uuid import NAMESPACE_URL, UUID, uuid5

from bridge.core.model.rows import JournalRow
from bridge.records.formats.base import UnencodableError
from bridge.records.formats.exact_json import is_json, json_text, parse_verbatim
from bridge.records.formats.time_forms import TimeForm, read_time_ns

__all__ = [
    "EVENT_ID",
    "EVENT_TIME",
    "Location",
    "PartWriter",
    "Scalar",
    "ShapePart",
    "SourceBlock",
    "SourceValues",
    "base64_text",
]

EVENT_ID: Final = "$id"
EVENT_TIME: Final = "$time"
"""With `EVENT_ID`, the sources that stand in for a value which a poller made up when it sent."""

Scalar = Literal["text", "number", "boolean", "json", "uuid", "base64"]

_NUMBER: Final = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][-+]?[0-9]+)?")
_BOOLEANS: Final = {"true": "true", "1": "true", "false": "false", "0": "false"}
_STRING_FORMS: Final = (None, "text", "uuid", "base64")
_MS_NS: Final = 1_000_000


class Location(NamedTuple):
    """Where a row has a value.

    Attributes:
        carried_as: the name of a column in the row's metadata; None for the payload.
        members: the path into its JSON.
    """

    carried_as: str | None
    members: tuple[str, ...] = ()


@dataclass(frozen=True)
class ShapePart:
    """A header or a member.

    Attributes:
        source: a column, a path, `EVENT_ID` or `EVENT_TIME`; None for a constant.
        location: that of the source. For `EVENT_ID` it is the row's id, if the table has one.
        constant: its text, which `form` applies to as if a column held it.
        form: None leaves JSON from the payload or a path as it is, and a column's text a string.
        omit_null: a member without a value is left out, as a header always is.
        entries: replace the source's text; a row whose text has none cannot be sent.
    """

    source: str | None
    location: Location | None = None
    constant: str | None = None
    form: Scalar | TimeForm | None = None
    omit_null: bool = False
    entries: Mapping[str, object] | None = None

    @property
    def is_payload(self) -> bool:
        """Whether its source is the whole payload."""
        return self.location == Location(None)


class SourceValues:
    """A row's columns, and its JSON documents, each of which is parsed at most once."""

    __slots__ = ("_documents", "columns", "row")

    def __init__(self, row: JournalRow) -> None:
        self.row = row
        self.columns: Mapping[str, str] = dict(row.metadata)
        self._documents: dict[str | None, Any] = {}

    def text(self, name: str | None) -> str | None:
        """Return the metadata of this name, or for None the payload. Raises ValueError."""
        if name is not None:
            return self.columns.get(name)
        return None if self.row.payload is None else self.row.payload.decode()

    def document(self, name: str | None) -> Any:
        """Return `text` as parsed JSON. Raises ValueError."""
        if name not in self._documents:
            text = self.text(name)
            self._documents[name] = None if text is None else parse_verbatim(text)
        return self._documents[name]


class SourceBlock:
    """The same for a block of rows."""

    def __init__(self, rows: Sequence[JournalRow]) -> None:
        self.rows = rows
        self.metadata = [dict(row.metadata) for row in rows]

    def texts(self, name: str) -> list[Any]:
        """Return each row's metadata of this name, or None."""
        return [columns.get(name) for columns in self.metadata]

    @cached_property
    def by_row(self) -> list[SourceValues]:
        """For the parts that are written row by row."""
        return list(map(SourceValues, self.rows))


class PartWriter:
    """Writes one part for each row.

    Args:
        label: names the part in the reason for parking a row.
        id_prefix: returns the text from which, with a row's id, its UUID is derived.
    """

    def __init__(self, part: ShapePart, label: str, id_prefix: Callable[[JournalRow], str]) -> None:
        self._part = part
        self._label = label
        self._id_prefix = id_prefix
        self._read = self._read_source = self._reader()
        if part.entries is not None:
            self._read = self._looked_up
        is_time_string = isinstance(part.form, TimeForm) and not part.form.is_number
        self._is_string = is_time_string or part.form in _STRING_FORMS

    def as_header(self, values: SourceValues) -> str | None:
        """Return the part's text; None if it has no value. Raises `UnencodableError`."""
        try:
            found = self._read(values)
            return None if found is None else self._converted(found)
        except UnencodableError:
            raise
        except ValueError, OverflowError:
            raise self._misfit() from None

    def as_member(self, values: SourceValues) -> str | None:
        """Return the part as JSON; None if it has no value. Raises `UnencodableError`."""
        form = self._part.form
        try:
            if (found := self._read(values)) is None:
                return None
            if form is None:
                return encode_basestring(found) if type(found) is str else json_text(found)
            text = self._converted(found)
        except UnencodableError:
            raise
        except ValueError, OverflowError:
            raise self._misfit() from None
        return encode_basestring(text) if self._is_string else text

    def as_headers(self, block: SourceBlock) -> Sequence[str | None]:
        """Return `as_header` for each row."""
        if self._part.source is None:
            return [self.as_header(SourceValues(block.rows[0]))] * len(block.rows)
        return self._column_texts(block) or list(map(self.as_header, block.by_row))

    def as_members(self, block: SourceBlock) -> Sequence[str | None]:
        """Return `as_member` for each row."""
        if self._part.source is None:
            return [self.as_member(SourceValues(block.rows[0]))] * len(block.rows)
        if (texts := self._column_texts(block)) is None:
            return list(map(self.as_member, block.by_row))
        return list(map(encode_basestring, texts)) if self._is_string else texts

    def _column_texts(self, block: SourceBlock) -> list[str] | None:
        """Convert a whole column at once; None for another source, a NULL or a misfit."""
        part, form = self._part, self._part.form
        name, members = part.location or Location(None)
        if name is None or members or part.source == EVENT_ID or part.entries is not None:
            return None
        texts = block.texts(name)
        if not all(texts) and None in texts:  # `all` is faster
            return None
        if form in (None, "text") or (form == "number" and all(map(_NUMBER.fullmatch, texts))):
            return texts
        if isinstance(form, TimeForm):
            with suppress(ValueError, OverflowError):
                return form.rewrite_all(texts)
        return None

    def _reader(self) -> Callable[[SourceValues], Any]:
        """Return a function that finds the part's text, or its parsed JSON at a path."""
        part = self._part
        if part.source == EVENT_ID:
            return self._event_id
        if part.source == EVENT_TIME:
            return lambda values: values.row.timestamp_ms
        if part.location is None:
            return lambda _: part.constant
        if part.form == "base64":
            return lambda values: base64_text(values.row.payload)
        name, members = part.location
        if not members:
            return lambda values: values.text(name)
        return lambda values: _member_at(values.document(name), members)

    def _looked_up(self, values: SourceValues) -> Any:
        """Return the map's entry. As in `_misfit`, the reason does not quote the value."""
        if (found := self._read_source(values)) is None:
            return None
        entries = self._part.entries or {}
        text = found if isinstance(found, str) else json_text(found)
        if text not in entries:
            raise UnencodableError(f"the map of {self._label} lacks its {self._part.source}")
        return entries[text]

    def _event_id(self, values: SourceValues) -> str:
        """Return the row's id. A relay's sequence number would differ after a re-anchor."""
        row, location = values.row, self._part.location
        own_id = values.text(location.carried_as) if location else None
        event_id = own_id or f"{row.persistence_id}/{row.sequence_nr}"
        if self._part.form != "uuid":
            return event_id
        try:
            return str(UUID(event_id))
        except ValueError:
            return str(uuid5(NAMESPACE_URL, f"{self._id_prefix(row)}/{event_id}"))

    def _converted(self, found: Any) -> str:
        """Return a value's text in the part's form, without quotes. Raises ValueError."""
        form = self._part.form
        text = found if isinstance(found, str) else json_text(found)
        if isinstance(form, TimeForm):
            if self._part.source == EVENT_TIME:
                return form.write(found * _MS_NS)
            return form.write(read_time_ns(text, form.local_zone))
        if form == "boolean" and text in _BOOLEANS:
            return _BOOLEANS[text]
        if form == "number" and _NUMBER.fullmatch(text):
            return text
        if form == "json" and is_json(text.encode()):
            return text
        if form in _STRING_FORMS:
            return text
        raise ValueError(form)

    def _misfit(self) -> UnencodableError:
        """The reason never quotes the value, which may be personal data."""
        source, form = self._part.source or "the constant", self._part.form
        expected = "a time" if isinstance(form, TimeForm) else _EXPECTED.get(form, "text")
        if self._part.location and self._part.location.members:
            expected += " in a JSON document"
        return UnencodableError(f"{source} is not {expected}, which {self._label} needs")


_EXPECTED: Final[Mapping[Scalar | None, str]] = {
    "number": "a number",
    "boolean": "true, false, 1 or 0",
    "json": "JSON",
}


def base64_text(data: bytes | None) -> str | None:
    """Return bytes as Jackson, Go and .NET write them in JSON."""
    return None if data is None else b64encode(data).decode()


def _member_at(document: Any, members: tuple[str, ...]) -> Any:
    """As in every path of a layout, a string on the way is parsed as JSON in turn."""
    for name in members:
        if type(document) is str and document.lstrip().startswith("{"):
            document = parse_verbatim(document)
        document = document.get(name) if isinstance(document, dict) else None
    return document
