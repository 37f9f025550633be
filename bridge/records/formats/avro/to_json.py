"""Convert what fastavro reads to the argument of `write_json`. No value is refused."""

import base64
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, Final
from uuid import UUID

from bridge.records.formats.avro.binary import branch_of, symbol_datums
from bridge.records.formats.avro.model import AvroType
from bridge.records.formats.avro.scalars import MismatchError, read_decimal, scalar_converter
from bridge.records.formats.avro.times import TimeRules, TimeType, is_time
from bridge.records.formats.avro.unions import mean_the_same

__all__ = ["Reader", "reader_of"]

Reader = Callable[[Any], Any]

_BRANCH_KEY: Final = "@type"


def reader_of(top: AvroType) -> Reader:
    """Return the reader of a type. It leaves bytes as they are."""
    return _compile(top, {})


def _compile(avro_type: AvroType, records: dict[AvroType, Reader]) -> Reader:
    if avro_type in records:
        return records[avro_type]
    if avro_type.kind == "record":
        fields: dict[str, Reader] = {}
        records[avro_type] = partial(_record, fields)  # before its fields, which may refer to it
        readers = {field.name: _compile(field.type, records) for field in avro_type.fields}
        fields.update((name, read) for name, read in readers.items() if read is not _same)
        return records[avro_type]
    if avro_type.kind not in ("union", "array", "map"):
        return _scalar(avro_type)
    if avro_type.kind == "union" and len(avro_type.choices) > 1:
        branches = {
            p.serial: _naming(avro_type, p, _compile(p, records)) for p in avro_type.choices
        }
        return partial(_union, branches)
    read = _compile(avro_type.choices[0], records) if avro_type.choices else _same
    wrapper = {"union": _optional, "array": _array, "map": _map}[avro_type.kind]
    return _same if read is _same else partial(wrapper, read)


def _scalar(avro_type: AvroType) -> Reader:
    if avro_type.kind == "enum":
        return {datum: symbol for symbol, datum in symbol_datums(avro_type).items()}.__getitem__
    if avro_type.logical and is_time(avro_type.logical):
        return TimeType(avro_type.logical, TimeRules()).to_json
    if avro_type.logical == "decimal":
        return partial(read_decimal, avro_type.attributes.get("scale", 0))
    return _uuid if (avro_type.kind, avro_type.logical) == ("string", "uuid") else _same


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


def _acceptor(avro_type: AvroType) -> Reader:
    if avro_type.logical and is_time(avro_type.logical):
        return TimeType(avro_type.logical, TimeRules()).from_json
    return scalar_converter(avro_type)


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
