"""The `columns` section: column names that override or complete a layout's."""

from collections.abc import Iterator
from dataclasses import replace
from typing import Annotated, Any, Final, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator

from bridge.config.section import Violation, refuse
from bridge.config.values import (
    Identifier,
    IdentifierOrAbsent,
    JsonPath,
    OneOrMany,
    ReferenceOrAbsent,
    SentColumn,
    ValueReference,
)
from bridge.layouts import (
    BRIDGE,
    THIRD_PARTY_LAYOUTS,
    FixedTags,
    Layout,
    SentMark,
    TagColumn,
    TagFormat,
    Tags,
    TimeFormat,
    reference,
)
from bridge.layouts.zones import time_zone

__all__ = ["Columns", "layout_of"]

_CUSTOM: Final = Layout(
    table="events", persistence_id=(), sequence_nr=None, payload="", tags=FixedTags(())
)
_SAME: Final = ("sequence_nr", "payload", "timestamp", "event_type", "metadata", "id", "event_id")
_AS_NUMBER: Final = {"true": "1", "false": "0"}  # MySQL has no booleans

References = Annotated[tuple[ValueReference, ...], Field(strict=False), OneOrMany]


class Columns(BaseModel):
    """A journal's column names. Keys that are left out keep the layout's value.

    All but `sequence_nr`, `id`, `deleted` and `sent` may be paths into JSON, such as
    ``body."order"."id"``. ``false`` says that the table lacks a column of the layout.

    Attributes:
        persistence_id: the columns that form the id, joined by ``/`` if there are several.
        key_format: whether the id's last column holds bytes.
        optional_key: publish an event whose id is NULL under its `event_id`.
        sequence_nr: the event's sequence number within its entity.
        payload: the event's content.
        payload_format: whether the payload is text (including JSON) or bytes.
        content_type: the media type of all payloads.
        timestamp: the event's own time.
        timestamp_format: a date and time, epoch milliseconds or seconds, or one of them as text.
        timezone: the zone of times that have none: an IANA name, or an offset such as ``+09:00``.
        event_type: becomes ``ce_type``.
        event_type_path: the path to the type in a JSON payload, which overrides `event_type`.
        headers: scalar columns that become headers of the same names.
        metadata: a column with a JSON object whose members become headers.
        trace_context: a column with Debezium's span context, which becomes ``traceparent``.
        deleted: a column that is true in rows that are not events.
        sent: the flag, time or status by which a poller marks a sent row; false if it deletes them.
        id: a unique column that increases with every insert into the table.
        event_id: identifies an event that has no sequence number.
        tags: tags that apply to every event.
        tags_column, tags_format: the column with each event's own tags, and its format. The values
            of several columns are joined by ``.`` into one tag.
        tags_path: the path to the tags in a JSON column, as ``$.name.name``.
    """

    model_config = ConfigDict(frozen=True, strict=True, extra="forbid", hide_input_in_errors=True)

    persistence_id: References | None = None
    key_format: Literal["text", "bytes"] | None = None
    optional_key: bool | None = None
    sequence_nr: IdentifierOrAbsent | None = None
    payload: ValueReference | None = None
    payload_format: Literal["text", "bytes"] | None = None
    content_type: str | None = None
    timestamp: ReferenceOrAbsent | None = None
    timestamp_format: TimeFormat | None = None
    timezone: str | None = None
    event_type: ReferenceOrAbsent | None = None
    event_type_path: JsonPath | None = None
    headers: References | None = None
    metadata: ReferenceOrAbsent | None = None
    trace_context: ValueReference | None = None
    deleted: Identifier | None = None
    sent: SentColumn | None = None
    id: IdentifierOrAbsent | None = None
    event_id: ReferenceOrAbsent | None = None
    tags: Annotated[tuple[str, ...], Field(strict=False), OneOrMany] | None = None
    tags_column: References | None = None
    tags_format: TagFormat | None = None
    tags_path: JsonPath | None = None

    @model_validator(mode="after")
    def _values_are_valid(self) -> Columns:
        refuse(self._tag_problems())
        if self.timezone is not None and time_zone(self.timezone) is None:
            refuse([(("timezone",), 'expected a name like Asia/Tokyo, or "+09:00" in quotes')])
        return self

    def _tag_problems(self) -> Iterator[Violation]:
        if "" in (self.tags or ()):
            yield ("tags",), "holds an empty tag, which has no topic"
        if self.tags is not None and self.tags_column is not None:
            yield ("tags",), "conflicts with tags_column; set only one"
        if self.tags_column is None:
            for key in ("tags_format", "tags_path"):
                if getattr(self, key) is not None:
                    yield (key,), "needs tags_column, which is missing"
        elif not self.tags_column:
            yield ("tags_column",), "names no column"
        elif len(self.tags_column) > 1 and (self.tags_format or "value") != "value":
            yield ("tags_format",), "must be value: several columns form one tag"
        elif self.tags_path and (self.tags_column[1:] or reference(self.tags_column[0]).members):
            yield ("tags_path",), "needs tags_column to be one column without a path"

    def over(self, layout: Layout) -> Layout:
        """Return `layout` with these columns applied."""
        values = {key: getattr(self, key) for key in _SAME}
        given: dict[str, Any] = {k: v or None for k, v in values.items() if v is not None}
        if self.optional_key is not None:
            given["optional_key"] = self.optional_key
        if self.persistence_id:
            given["persistence_id"] = self.persistence_id
        if self.key_format:
            given["binary_key"] = self.key_format == "bytes"
        if self.payload_format:
            given["binary"] = self.payload_format == "bytes"
        if self.payload_format or self.content_type:
            binary = given.get("binary", layout.binary)
            given["content_type"] = self.content_type or (None if binary else layout.content_type)
        given["time_format"] = self.timestamp_format or layout.time_format
        given["timezone"] = None if self.timezone in (None, "UTC") else time_zone(self.timezone)
        if self.headers is not None:
            given["headers"] = self.headers
            if layout.event_id not in self.headers:  # the table may lack the layout's column
                given.setdefault("event_id", None)
        if self.trace_context not in (None, *(headers := given.get("headers", layout.headers))):
            given["headers"] = (*headers, self.trace_context)
        if self.payload:
            given["binary_payload"] = None
        if self.deleted:
            given["skip"] = (self.deleted, True)
        if self.sent:
            given["sent"] = _sent_mark(self.sent)
        if tags := self._tags():
            given["tags"] = tags
        return _completed(replace(layout, **given))

    def _tags(self) -> Tags | None:
        if self.tags_column:
            *prefixes, last = self.tags_column
            return TagColumn(last, self.tags_format or "value", self.tags_path, tuple(prefixes))
        return None if self.tags is None else FixedTags(self.tags)


def _sent_mark(sent: str | dict[str, tuple[str, ...]]) -> SentMark:
    if isinstance(sent, str):
        return SentMark(sent)
    [(column, values)] = sent.items()
    numbers = (_AS_NUMBER[value] for value in values if value in _AS_NUMBER)
    return SentMark(column, (*values, *numbers))


def _completed(layout: Layout) -> Layout:
    """Fill in what follows from the other columns."""
    if not layout.persistence_id and layout.identity:
        layout = replace(layout, persistence_id=(layout.identity,))
    if layout.timestamp and reference(layout.timestamp).members:
        layout = replace(layout, time_format="text")
    return layout


def layout_of(name: str, columns: Columns | None) -> Layout:
    """Return the layout of this name with a journal's columns; an unknown name gives bridge's."""
    found = {"custom": _CUSTOM, **THIRD_PARTY_LAYOUTS}.get(name, BRIDGE)
    return columns.over(found) if columns and not found.is_own else found
