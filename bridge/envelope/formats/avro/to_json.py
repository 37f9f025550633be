"""Convert what fastavro reads to the argument of `write_json`. No value is refused."""

import base64
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final
from uuid import UUID

from bridge.envelope.formats.avro.binary import branch_of, symbol_datums
from bridge.envelope.formats.avro.model import AvroType
from bridge.envelope.formats.avro.scalars import MismatchError, read_decimal, scalar_converter
from bridge.envelope.formats.avro.times import TimeRules, TimeType, is_time
from bridge.envelope.formats.avro.unions import mean_the_same

__all__ = ["Reader", "reader_of"]

Reader = Callable[[Any], Any]

_BRANCH_KEY: Final = "@type"


def reader_of(top: AvroType) -> Reader:
    """Return the reader of a type. It leaves bytes as they are."""
    return _compile(top, {})


def _compile(one: AvroType, records: dict[AvroType, Reader]) -> Reader:
    if one in records:
        return records[one]
    if one.kind == "record":
        fields: dict[str, Reader] = {}
        records[one] = partial(_record, fields)  # before its fields, which may refer to it
        readers = {field.name: _compile(field.type, records) for field in one.fields}
        fields.update((name, read) for name, read in readers.items() if read is not _same)
        return records[one]
    if one.kind not in ("union", "array", "map"):
        return _scalar(one)
    if one.kind == "union" and len(one.choices) > 1:
        branches = {p.serial: _naming(one, p, _compile(p, records)) for p in one.choices}
        return partial(_union, branches)
    read = _compile(one.choices[0], records) if one.choices else _same
    wrapper = {"union": _optional, "array": _array, "map": _map}[one.kind]
    return _same if read is _same else partial(wrapper, read)


def _scalar(one: AvroType) -> Reader:
    if one.kind == "enum":
        return {datum: symbol for symbol, datum in symbol_datums(one).items()}.__getitem__
    if one.logical and is_time(one.logical):
        return TimeType(one.logical, TimeRules()).to_json
    if one.logical == "decimal":
        return partial(read_decimal, one.attributes.get("scale", 0))
    return _uuid if (one.kind, one.logical) == ("string", "uuid") else _same


def _naming(union: AvroType, branch: AvroType, read: Reader) -> Reader:
    """Return a reader that names the branch, where the value could be that of another."""
    others = [other for other in union.choices if other.name != branch.name]
    if branch.kind == "record":
        members = {field.name for field in branch.fields}
        if any(
            other.kind == "map"
            or (other.kind == "record" and {field.name for field in other.fields} == members)
            for other in others
        ):
            return lambda datum: {_BRANCH_KEY: branch.name} | read(datum)
        return read
    if not (branch.kind in ("enum", "fixed", "bytes") or is_time(branch.logical)):
        return read
    scalars = [
        (other, _acceptor(other)) for other in others if not other.parts and other.kind != "record"
    ]

    def read_scalar(datum: Any) -> Any:
        value = read(datum)
        shown = base64.b64encode(value).decode() if isinstance(value, bytes) else value
        for other, convert in scalars:
            with suppress(MismatchError):
                convert(shown)
                if not mean_the_same([branch, other], shown):
                    return {branch.name: value}
        return value

    return read_scalar


def _acceptor(one: AvroType) -> Reader:
    if one.logical and is_time(one.logical):
        return TimeType(one.logical, TimeRules()).from_json
    return scalar_converter(one)


def _same(datum: Any) -> Any:
    return datum


def _record(fields: dict[str, Reader], datum: dict[str, Any]) -> Any:
    for name, read in fields.items():
        datum[name] = read(datum[name])
    return datum


def _optional(read: Reader, datum: Any) -> Any:
    return None if datum is None else read(datum)


def _union(branches: dict[int, Reader], datum: Any) -> Any:
    if datum is None:
        return None
    serial, value = branch_of(datum)
    return branches[serial](value)


def _array(read: Reader, datum: Any) -> Any:
    return list(map(read, datum))


def _map(read: Reader, datum: Any) -> Any:
    return dict(zip(datum, map(read, datum.values()), strict=True))


def _uuid(datum: str) -> str:
    try:
        return str(UUID(datum))
    except ValueError:
        return datum
