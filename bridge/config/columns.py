"""Names of the columns of somebody else's journal, where its layout does not know them."""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Annotated, Any, Final, Literal

from pydantic import BaseModel, ConfigDict, Field, model_validator

from bridge.config.section import Violation, refuse
from bridge.config.values import Identifier, JsonPath, OneOrMany
from bridge.layouts import (
    THIRD_PARTY_LAYOUTS,
    FixedTags,
    Layout,
    TagColumn,
    TagFormat,
    Tags,
    TimeFormat,
)

__all__ = ["Columns", "shape_of"]

_CUSTOM: Final = Layout(
    table="events",
    persistence_id=(),
    sequence_nr=None,
    payload="",
    tags=FixedTags(()),
)
_SAME: Final = ("sequence_nr", "payload", "timestamp", "event_type", "metadata", "id", "event_id")

Identifiers = Annotated[tuple[Identifier, ...], Field(strict=False), OneOrMany]


class Columns(BaseModel):
    """What the columns of a journal are called; those left out are as the layout has them.

    Attributes:
        persistence_id: columns that make up the id, joined by ``/`` where there are several.
        sequence_nr: number of an event in its entity.
        payload: the event.
        payload_format: whether it holds text (JSON as well) or bytes.
        content_type: media type of all payloads.
        timestamp: the event's own time.
        timestamp_format: a date with time, or milliseconds or seconds since 1970-01-01 UTC.
        event_type: becomes ``ce_type``.
        headers: columns with single values that become headers of the same names.
        metadata: column with a JSON object whose members become headers.
        deleted: column that is true in rows that are no events.
        id: column that rises with each insert over the whole table, unique.
        event_id: identifies an event that has no sequence number.
        tags: the tags of every event.
        tags_column, tags_format: where an event's own tags are, and how.
        tags_path: where they are in a column that holds JSON, as ``$.name.name``.
    """

    model_config = ConfigDict(frozen=True, strict=True, extra="forbid", hide_input_in_errors=True)

    persistence_id: Identifiers | None = None
    sequence_nr: Identifier | None = None
    payload: Identifier | None = None
    payload_format: Literal["text", "bytes"] | None = None
    content_type: str | None = None
    timestamp: Identifier | None = None
    timestamp_format: TimeFormat | None = None
    event_type: Identifier | None = None
    headers: Identifiers | None = None
    metadata: Identifier | None = None
    deleted: Identifier | None = None
    id: Identifier | None = None
    event_id: Identifier | None = None
    tags: Annotated[tuple[str, ...], Field(strict=False), OneOrMany] | None = None
    tags_column: Identifier | None = None
    tags_format: TagFormat | None = None
    tags_path: JsonPath | None = None

    @model_validator(mode="after")
    def _tags_fit_together(self) -> "Columns":
        refuse(self._tag_problems())
        return self

    def _tag_problems(self) -> Iterator[Violation]:
        if "" in (self.tags or ()):
            yield ("tags",), "holds an empty tag, which has no topic"
        if self.tags is not None and self.tags_column is not None:
            yield ("tags",), "is for every event the same, tags_column is each event's own: use one"
        if self.tags_column is None:
            for key in ("tags_format", "tags_path"):
                if getattr(self, key) is not None:
                    yield (key,), "tells about tags_column, which is missing"

    def over(self, layout: Layout) -> Layout:
        """The layout with these columns."""
        given: dict[str, Any] = {key: value for key in _SAME if (value := getattr(self, key))}
        if self.persistence_id:
            given["persistence_id"] = self.persistence_id
        if self.payload_format:
            given["binary"] = self.payload_format == "bytes"
        if self.payload_format or self.content_type:
            binary = given.get("binary", layout.binary)
            given["content_type"] = self.content_type or (None if binary else layout.content_type)
        if self.timestamp_format:
            given["time_format"] = self.timestamp_format
        if self.headers is not None:
            given["headers"] = self.headers
            if layout.event_id not in self.headers:  # the table may lack the layout's column
                given.setdefault("event_id", None)
        if self.payload:
            given["binary_payload"] = None
        if self.deleted:
            given["skip"] = (self.deleted, True)
        if tags := self._tags():
            given["tags"] = tags
        return replace(layout, **given)

    def _tags(self) -> Tags | None:
        if self.tags_column:
            return TagColumn(self.tags_column, self.tags_format or "value", self.tags_path)
        return None if self.tags is None else FixedTags(self.tags)


def shape_of(layout: str, columns: Columns | None) -> Layout | None:
    """The columns of a journal; None for our own."""
    known: Mapping[str, Layout | None] = {"bridge": None, "custom": _CUSTOM, **THIRD_PARTY_LAYOUTS}
    found = known.get(layout)
    return columns.over(found) if columns and found else found
