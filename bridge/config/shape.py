"""`records.value` and `records.headers`: a record in the shape that a poller gave it."""

import json
from collections.abc import Iterable, Iterator, Mapping
from datetime import tzinfo
from typing import Annotated, Literal, Self

from pydantic import BeforeValidator, Field, model_validator

from bridge.config.section import Section, Violation, refuse
from bridge.config.values import ValueReference, problem
from bridge.layouts import Layout, reference
from bridge.layouts.references import PLACED_PREFIX, Reference, placed_name
from bridge.layouts.zones import time_zone
from bridge.records.formats.exact_json import is_json
from bridge.records.formats.shape_parts import EVENT_ID, EVENT_TIME, Location, Scalar, ShapePart
from bridge.records.formats.shaped import MERGED, MemberPath, Shape
from bridge.records.formats.time_forms import Digits, TimeForm, TimeStyle
from bridge.records.headers import is_reserved

__all__ = [
    "PartKeys",
    "Parts",
    "describe_value",
    "layout_violations",
    "name_violations",
    "placed_columns",
    "shape_of",
]

_MAX_DIGITS = 9
_MAX_LEVELS = 100
_CALENDAR_STYLES = ("iso", "sql")


def _digits(value: object) -> object:
    if value not in (*range(_MAX_DIGITS + 1), "shortest", "java", "python"):
        raise problem(f"expected 0 to {_MAX_DIGITS}, shortest, java or python")
    return value


def _constant(value: object) -> object:
    if not isinstance(value, str | int | float):
        raise problem("expected a string, a number or a boolean; for other JSON, add `as: json`")
    return value


_Constant = Annotated[str | bool | int | float, BeforeValidator(_constant)]


def _with_text_keys(entries: object) -> object:
    """YAML reads the key 1 as a number, and a column's value is text."""
    if not isinstance(entries, dict):
        return entries
    return {_text_of(_constant(key)): value for key, value in entries.items()}


def _text_of(constant: object) -> str:
    return constant if isinstance(constant, str) else json.dumps(constant)


class PartKeys(Section):
    """The source and the form of one member or header.

    Attributes:
        source: key ``from``: a column, a path into JSON, ``$id`` or ``$time``.
        constant: the value, if there is no `source`.
        map: the value for each text of the source. A row with another text is parked.
        form: key ``as``: the type in JSON, or the style of a time.
        digits, zone: see `TimeForm`.
        omit_null: leave a member out instead of writing ``null``.
    """

    source: ValueReference | None = Field(default=None, alias="from")
    constant: _Constant | None = None
    map: Annotated[dict[str, _Constant], BeforeValidator(_with_text_keys)] | None = None
    form: Literal[Scalar, TimeStyle] | None = Field(default=None, alias="as")
    digits: Annotated[Digits, BeforeValidator(_digits)] | None = None
    zone: str | None = None
    omit_null: bool = False

    @model_validator(mode="before")
    @classmethod
    def _source_alone(cls, data: object) -> object:
        return {"from": data} if isinstance(data, str) else data

    @model_validator(mode="after")
    def _keys_fit_together(self) -> Self:
        refuse(self._violations())
        return self

    def _violations(self) -> Iterator[Violation]:
        if (self.source is None) == (self.constant is None):
            yield (), "needs either `from` or `constant`"
        if self.constant is not None and self.form not in (None, "json"):
            yield ("as",), "must be json or absent: a constant is written as it is"
        if self.map is not None and (self.form or self.source in (None, EVENT_ID, EVENT_TIME)):
            yield ("map",), "needs `from` with a column or a path, and no `as`"
        is_json_text = is_json(_text_of(self.constant).encode(errors="replace"))
        if self.constant is not None and self._is_json_constant and not is_json_text:
            yield ("constant",), "is not JSON"
        if self.form == "uuid" and self.source != EVENT_ID:
            yield ("as",), f"uuid needs `from: {EVENT_ID}`"
        if self.source == EVENT_TIME and self._time_style is None:
            yield ("as",), "must be the style of a time, such as iso or epoch_ms"
        style = self._time_style
        if self.digits is not None and style not in (*_CALENDAR_STYLES, "epoch_s"):
            yield ("digits",), "needs `as: iso`, sql or epoch_s"
        if self.zone is not None and style not in (*_CALENDAR_STYLES, "array"):
            yield ("zone",), "needs `as: iso`, sql or array"
        elif self.zone not in (None, "Z", "none") and time_zone(self.zone or "") is None:
            yield ("zone",), 'expected Z, none, a name like Asia/Tokyo, or "+09:00" in quotes'

    @property
    def _time_style(self) -> TimeStyle | None:
        match self.form:
            case None:
                return "iso" if self.source == EVENT_TIME else None
            case "text" | "number" | "boolean" | "json" | "uuid" | "base64":
                return None
            case style:
                return style

    @property
    def _is_json_constant(self) -> bool:
        return self.form == "json" or not isinstance(self.constant, str)

    def time_form(self, local_zone: tzinfo | None) -> TimeForm | None:
        """Return the form with its defaults; None if this is no time."""
        if (style := self._time_style) is None:
            return None
        default_digits, default_zone = (3, "Z") if style == "iso" else (0, "none")
        digits = default_digits if self.digits is None else self.digits
        zone = self.zone or default_zone
        if zone == "none":
            return TimeForm(style, digits, local_zone, "", local_zone)
        if zone == "Z":
            return TimeForm(style, digits, None, "Z", local_zone)
        return TimeForm(style, digits, time_zone(zone), None, local_zone)

    def part(self, layout: Layout, *, is_member: bool) -> ShapePart:
        """Return the part with the form that its source has by default."""
        if self.source is None:
            as_json = self._is_json_constant
            text = _text_of(self.constant)
            return ShapePart(None, constant=text, form="json" if as_json else None)
        location = _location(self.source, layout)
        if self.map is not None:
            return ShapePart(self.source, location, omit_null=self.omit_null, entries=self.map)
        form: Scalar | TimeForm | None = self.time_form(layout.timezone)
        if self.form in ("text", "number", "boolean", "json", "uuid", "base64"):
            form = self.form
        elif form is None and is_member and location == Location(None):
            form = "json"
        return ShapePart(self.source, location, form=form, omit_null=self.omit_null)


Parts = Mapping[str, PartKeys]


def shape_of(value: Parts, headers: Parts, layout: Layout, source_uri: str) -> Shape:
    """Return the shape of a journal's records."""
    members = {_path(name): keys.part(layout, is_member=True) for name, keys in value.items()}
    added = {name: keys.part(layout, is_member=False) for name, keys in headers.items()}
    carriers = list(map(placed_name, layout.placed))
    return Shape(members, added, carriers, source_uri, has_times=layout.timestamp is not None)


def placed_columns(parts: Iterable[PartKeys], layout: Layout) -> tuple[str, ...]:
    """Return the columns that must be read beside the payload, sorted."""
    locations = (_location(keys.source, layout) for keys in parts if keys.source)
    carriers = {location.carried_as for location in locations if location and location.carried_as}
    return tuple(sorted(name.removeprefix(PLACED_PREFIX) for name in carriers))


def describe_value(value: Parts) -> str:
    """Describe the value for cursors: never change the wording. It is sorted, as by Helm.

    The entries of a map are left out, because a new one changes no record that was published.
    """
    stated = {
        name: keys.model_dump(by_alias=True, exclude_defaults=True, exclude={"map": {"__all__"}})
        for name, keys in value.items()
    }
    return f"shaped {json.dumps(stated, sort_keys=True, ensure_ascii=False)}"


def name_violations(value: Parts, headers: Parts) -> Iterator[Violation]:
    """Yield the problems of the members' and headers' names."""
    paths: dict[str, MemberPath] = {}
    for name in value:
        try:
            path = _path(name)
        except ValueError:
            yield ("value", name), 'is not a valid name: expected name or name."name"'
            continue
        if len(path) > _MAX_LEVELS:
            yield ("value",), f"has a member that is nested more than {_MAX_LEVELS} levels deep"
        else:
            paths[name] = path
    parents = {path[:depth] for path in paths.values() for depth in range(1, len(path))}
    for name, path in paths.items():
        if path in parents:
            yield ("value", name), "is also the object of other members"
        elif MERGED in path[:-1]:
            yield ("value", name), f"{MERGED} must be the last name"
    merged = [name for name, path in paths.items() if path[-1] == MERGED]
    for name in merged[1:]:
        yield ("value", name), "merges the payload a second time"
    for name in headers:
        is_needed = name.lower() == "ce_tags" or name.lower().startswith("bridge_")
        if is_needed or (is_reserved(name) and "," in name):
            yield ("headers", name), "is a reserved header; choose another name"
        elif not (name and name.isprintable()):
            yield ("headers",), "has a name that is empty or not printable"


def layout_violations(value: Parts, headers: Parts, layout: Layout) -> Iterator[Violation]:
    """Yield the conflicts with a journal's layout."""
    for key, parts in (("value", value), ("headers", headers)):
        for name, keys in parts.items():
            if layout.is_own and placed_columns([keys], layout):
                yield (key, name), "layout bridge has no such column: only payload can be placed"
            if keys.form == "base64" and keys.source != layout.payload:
                yield (key, name), f"as base64 needs `from: {layout.payload}`, the whole payload"
    for name, keys in value.items():
        is_payload = keys.source == layout.payload and keys.form in (None, "json") and not keys.map
        if _path(name)[-1] == MERGED and not is_payload:
            yield ("value", name), f"must be {layout.payload}: only the payload can be merged"
    # Repairs match records with rows by these two headers.
    for column in {layout.identity, layout.id} & set(layout.headers):
        name = reference(column or "").header
        own = headers.get(name)
        if own and (own.source != column or own.map or own.form not in (None, "text", "number")):
            yield ("headers", name), f"must be {column}: bridge needs this header for the row's id"


def _location(source: str, layout: Layout) -> Location | None:
    """A source in the payload needs no column of its own, even if the payload is a path."""
    if source == EVENT_TIME:
        return None
    if source == EVENT_ID:
        return Location(placed_name(layout.identity)) if layout.identity else None
    payload, wanted = reference(layout.payload), reference(source)
    depth = len(payload.members)
    if Reference(wanted.column, wanted.members[:depth]) == payload:
        return Location(None, wanted.members[depth:])
    return Location(placed_name(wanted.column), wanted.members)


def _path(name: str) -> MemberPath:
    first, below = reference(name)
    return first, *below
