"""Random schemas, and payloads for them as common serializers write them."""

import base64
import copy
import random
import uuid
from datetime import UTC, datetime, timedelta
from decimal import Decimal

from tests.records.formats.typed import enum, logical

_UNITS = {"millis": 10**6, "micros": 10**3, "nanos": 1}
_SCALARS = [
    *("boolean", "int", "long", "float", "double", "bytes", "string"),
    *(logical(f"{at}timestamp-{unit}") for at in ("", "local-") for unit in _UNITS),
    *map(logical, ("date", "time-millis", "time-micros", "unknown")),
    logical("uuid", "string"),
    logical("big-decimal", "bytes"),
    logical("decimal", "bytes", precision=12, scale=2),
]
_ODD = [
    *(None, True, 0, -1, 2**31, 1.5, "", "1.5", "NaN", "a-b", "1a", "é", "a..b", "a.b", "A", "N1"),
    *("int", "null", "record", "error", "fixed", "array", "decimal", "IGNORE"),
    *([], {}, ["A", "A"], ["a-b"], [1], ["int", "int"], [["int"]], {"type": "int"}, {"f0": 1}),
]
_KEYS = "type name fields symbols size items default default aliases order logicalType precision"


def valid_schema(rng: random.Random):
    """Return a record that defines each type before its use."""
    count = iter(range(10**6))

    def named(kind):
        return {"type": kind, "name": rng.choice(["", "a.", "a.b."]) + f"N{next(count)}"}

    def make(depth, kind):
        def inner(kinds=8):
            return make(depth + 1, rng.randrange(kinds if depth < 3 else 4))

        match kind:
            case 0 | 1:
                return copy.copy(rng.choice(_SCALARS))
            case 2:
                return enum("", "A", f"B{next(count)}") | named("enum")
            case 3:
                more = [{}, logical("uuid"), logical("decimal", precision=20, scale=2)]
                return rng.choice(more) | named("fixed") | {"size": 16}
            case 4:
                return rng.choice(
                    [{"type": "array", "items": inner()}, {"type": "map", "values": inner()}]
                )
            case 5 | 6:
                fields = [{"name": f"f{n}", "type": inner()} for n in range(rng.randint(1, 3))]
                return named("record") | {"fields": fields}
        parts = ["null", *(inner(7) for _ in range(rng.randint(1, 3)))]
        return list({_branch(part, ""): part for part in rng.sample(parts, len(parts))}.values())

    return make(0, 5)


def damaged_schema(rng: random.Random):
    """Return a schema in which one attribute is missing or odd."""
    schema = valid_schema(rng)
    target, key = rng.choice(list(_objects(schema))), rng.choice(_KEYS.split())
    if rng.random() < 0.1:
        del target[rng.choice(list(target))]
    else:
        target[key] = copy.deepcopy(rng.choice(_ODD))
    return schema


def _objects(value):
    if isinstance(value, dict):
        yield value
    if isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from _objects(item)


def _branch(schema, namespace):
    """Return the name of a union's branch."""
    name = schema if isinstance(schema, str) else schema.get("name", schema["type"])
    if isinstance(schema, dict) and "name" in schema:
        namespace = schema.get("namespace", namespace)
    elif isinstance(schema, dict) or name in ("null", *_SCALARS):
        return name
    return f"{namespace}.{name}" if namespace and "." not in name else name


class Payloads:
    """Makes values of a self-contained schema, for `write_json`.

    Args:
        style: ``jackson`` (decimal seconds, arrays), ``pydantic`` or ``dotnet``.
    """

    def __init__(self, schema, rng: random.Random, style: str):
        self._schema, self._rng, self._style, self._named = schema, rng, style, {}
        self._define(schema, "")

    def make(self):
        """Return a payload, and the value that `read_with_java` must return for it."""
        return self._value(self._schema, "", 0)

    def _define(self, schema, namespace):
        if isinstance(schema, list):
            for part in schema:
                self._define(part, namespace)
        elif isinstance(schema, dict):
            if "name" in schema:
                name = _branch(schema, namespace)
                self._named[name], namespace = schema | {"name": name}, name.rpartition(".")[0]
            parts = [field["type"] for field in schema.get("fields", ())]
            self._define([*parts, schema.get("items"), schema.get("values")], namespace)

    def _value(self, schema, namespace, depth):
        if isinstance(schema, list):
            return self._union(schema, namespace, depth)
        name = _branch(schema, namespace)
        schema = self._named.get(name) or (schema if isinstance(schema, dict) else {"type": name})
        if schema["type"] == "record":
            parts = {field["name"]: field["type"] for field in schema["fields"]}
            namespace = name.rpartition(".")[0]
        elif schema["type"] in ("array", "map"):
            part = schema.get("items") or schema["values"]
            parts = {f"k{n}": part for n in range(self._rng.randrange(3) if depth < 6 else 0)}
        else:
            return self._scalar(schema)
        pairs = {key: self._value(part, namespace, depth + 1) for key, part in parts.items()}
        both = ({key: pair[side] for key, pair in pairs.items()} for side in (0, 1))
        return tuple(list(one.values()) if schema["type"] == "array" else one for one in both)

    def _union(self, parts, namespace, depth):
        part = "null" if depth > 6 and "null" in parts else self._rng.choice(parts)
        name, (value, expected) = _branch(part, namespace), self._value(part, namespace, depth)
        if name == "null":
            return None, None
        if len(parts) - ("null" in parts) > 1:
            is_record = self._named.get(name, {}).get("type") == "record"
            key = {"jackson": "@type", "dotnet": "$type", "pydantic": "model_type"}[self._style]
            if isinstance(value, str) and "decimal" in str(part) and not is_record:
                value = Decimal(value)
            value = {key: name.rpartition(".")[2]} | value if is_record else {name: value}
        return value, {name: expected}

    def _scalar(self, schema):
        rng, kind, name = self._rng, schema["type"], schema.get("logicalType", "")
        if name.startswith(("date", "time", "local")) and kind in ("int", "long"):
            return self._time(name)
        if name.endswith("decimal") and kind in ("bytes", "fixed"):
            limit = 10 ** min(schema.get("precision", 9), 20)
            number = Decimal(rng.randrange(1 - limit, limit)).scaleb(-schema.get("scale", 0))
            return str(number) if self._style == "pydantic" else number, str(number)
        found = {
            "null": None,
            "boolean": rng.random() < 0.5,
            "int": rng.randrange(-(2**31), 2**31),
            "long": rng.randrange(-(2**63), 2**63),
            "float": rng.randrange(10**5) / 100,
            "double": rng.random() * 1000,
            "string": rng.choice(["", "Zoë \U0001f600", "order-7"]),
            "enum": rng.choice(schema.get("symbols", [""])),
        }.get(kind, base64.b64encode(rng.randbytes(schema.get("size", 4))).decode())
        found = str(uuid.UUID(int=rng.getrandbits(128))) if name == "uuid" else found
        return found, found

    def _time(self, name):
        """Return a reading of a clock, and Java's string for it once it is cut to its unit."""
        seconds = self._rng.randrange(-(10**9), 4 * 10**9) // 60 * 60 + self._rng.randint(1, 59)
        digits = {"jackson": 9, "dotnet": 7, "pydantic": 6}[self._style]
        nanos = self._rng.randrange(10 ** (digits - 3), 10**digits) * 10 ** (9 - digits)
        at = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=seconds)
        parts = [*at.timetuple()[:6], nanos]
        if name == "date":
            return parts[:3] if self._style == "jackson" else f"{at:%F}", f"{at:%F}"
        kind, _, unit = name.rpartition("-")
        text = f"{at:%T}" if kind == "time" else f"{at:%FT%T}"
        zone = "Z" if kind == "timestamp" else ""
        cut = f"{nanos - nanos % _UNITS[unit]:09}".removesuffix("000").removesuffix("000")
        value = f"{text}.{f'{nanos:09}'[:digits]}{zone}"
        if self._style == "jackson":
            in_seconds = Decimal(seconds * 10**9 + nanos).scaleb(-9)
            value = {"timestamp": in_seconds, "time": parts[3:]}.get(kind, parts)
        return value, f"{text}.{cut}{zone}"
