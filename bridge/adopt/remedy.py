"""Find the settings under which the relay would publish the connector's records."""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from itertools import product
from typing import Any, NamedTuple, get_args

from pydantic import ValidationError

from bridge.admin.context import JournalContext
from bridge.admin.text import printable
from bridge.config import Config
from bridge.config.debezium import Debezium
from bridge.core.model.rows import JournalRow
from bridge.errors import BridgeError
from bridge.reconcile.content import ComparedRecord, Part
from bridge.reconcile.journal_rows import id_column
from bridge.records.cut_over import ID_HEADER
from bridge.records.formats.debezium_avro import AVRO_CONVERTERS
from bridge.records.formats.debezium_columns import (
    COLUMN_TYPES,
    KEY_TYPES,
    NOT_NULL,
    PAYLOAD_TYPES,
)
from bridge.records.formats.debezium_converters import Converter
from bridge.records.formats.transforms import DEBEZIUM_TRACE_COLUMN, TRACE_HEADERS

__all__ = ["Remedy", "Sample", "find_remedy"]

_Changes = dict[str, Any]
_PARTS = (Part.KEY, Part.VALUE, Part.HEADERS)
_REINSTALL = "and run `bridge uninstall --drop-events` and `bridge init` while the connector runs"
_AVRO_PREFIX = 5
"""The magic byte 0, and the schema's id."""

_EXPANSIONS = [
    {"expand_json": expand, "keep_nulls": nulls, "keep_empty_arrays": arrays}
    for expand, nulls, arrays in product((False, True), repeat=3)
    if expand or not (nulls or arrays)
]


class Sample(NamedTuple):
    """An event, and its record from the connector."""

    row: JournalRow
    topic: str
    offset: int
    theirs: ComparedRecord


Encode = Callable[[Config], Sequence[ComparedRecord | str]]
"""Returns the relay's record of each sample under a configuration, or why it has none."""


class Remedy(NamedTuple):
    """The ways to remove differences.

    Attributes:
        settings: by their full keys; they were tried on the samples.
        notes: about the differences that remain with those settings.
    """

    settings: dict[str, Any]
    notes: list[str]

    def __str__(self) -> str:
        settings = ", ".join(f"`{key}: {_yaml(value)}`" for key, value in self.settings.items())
        return "; ".join(filter(None, [settings and f"set {settings}", *self.notes]))


def find_remedy(config: Config, journal: str, samples: Sequence[Sample], encode: Encode) -> Remedy:
    """Try settings of `records.debezium`, and return the fewest that remove most differences."""
    return _Search(config, journal, samples, encode).run()


class _Search:
    def __init__(
        self, config: Config, journal: str, samples: Sequence[Sample], encode: Encode
    ) -> None:
        self._config, self._journal, self._samples, self._encode = config, journal, samples, encode
        self._records = config.records_of(journal)
        self._best: _Changes = self._records.debezium.model_dump() | {
            "id_column": id_column(JournalContext(config, journal))
        }
        self._ours = self._tried(self._best) or ["invalid settings"] * len(samples)

    def run(self) -> Remedy:
        for _ in range(2):  # a key that cannot be written hides the values, and the reverse
            self._improve(Part.KEY, self._keys())
            self._improve(Part.VALUE, self._values())
            for column in self._envelope_columns():
                self._improve(Part.VALUE, self._column_types(column, {}))
            self._improve(Part.HEADERS, self._header_converters())
            for name in self._header_names():
                self._improve(Part.HEADERS, self._placements(name))
            if not any(_misses(part, self._samples, self._ours) for part in _PARTS):
                break
        actual = self._encode(self._config)
        if _total(self._samples, self._ours) >= _total(self._samples, actual):
            return Remedy({}, self._notes(actual))
        settings = {} if self._records.format == "debezium" else {"records.format": "debezium"}
        for key, value in self._best.items():
            if value != getattr(self._records.debezium, key):
                settings[f"records.debezium.{key}"] = value
        return Remedy(settings, self._notes(self._ours))

    def _improve(self, part: Part, candidates: Iterator[_Changes]) -> None:
        """Adopt the candidate with the fewest changes among those with the fewest misses."""
        base, misses = self._best, _misses(part, self._samples, self._ours)
        for changes in sorted(candidates, key=lambda c: sum(base[k] != v for k, v in c.items())):
            if not misses:
                return
            ours = self._tried(base | changes)
            if ours and (found := _misses(part, self._samples, ours)) < misses:
                self._best, self._ours, misses = base | changes, ours, found

    def _tried(self, settings: _Changes) -> Sequence[ComparedRecord | str] | None:
        """Return the records under these settings; None if they are invalid or cannot be tried."""
        with suppress(ValidationError, BridgeError):
            own = {"format": "debezium", "debezium": Debezium.model_validate(settings)}
            records = self._records.model_copy(update=own)
            journal = self._config.journals[self._journal].model_copy(update={"records": None})
            journals = {**self._config.journals, self._journal: journal}
            update = {"records": records, "journals": journals}
            return self._encode(self._config.model_copy(update=update))
        return None

    def _converters(self, written: Iterator[bytes | None]) -> list[str]:
        has_avro = self._config.schema_registry.url is not None and any(map(_is_avro, written))
        return [
            converter
            for converter in get_args(Converter)
            if has_avro or converter not in AVRO_CONVERTERS
        ]

    def _declared(self, types: Sequence[str]) -> list[str]:
        """Return the ways to declare those of the types that the journal's database has."""
        is_mysql = self._config.journals[self._journal].backend.name == "mysql"
        known = (name for name in types if is_mysql or name != "mysql-json")
        return [name + constraint for name in known for constraint in ("", NOT_NULL)]

    def _keys(self) -> Iterator[_Changes]:
        converters = self._converters(sample.theirs.key for sample in self._samples)
        for converter, key_type in product(converters, self._declared(KEY_TYPES)):
            yield {"key_converter": converter, "key_type": key_type}

    def _values(self) -> Iterator[_Changes]:
        converters = self._converters(sample.theirs.value for sample in self._samples)
        choices = product(converters, self._declared(PAYLOAD_TYPES), (False, True), _EXPANSIONS)
        for converter, payload_type, tombstones, expansion in choices:
            own = {"value_converter": converter, "payload_type": payload_type}
            yield own | {"tombstones": tombstones} | expansion

    def _envelope_columns(self) -> list[str]:
        return [placed.column for placed in self._records.debezium.placed_in_envelope]

    def _column_types(self, column: str, changes: _Changes) -> Iterator[_Changes]:
        for declared in self._declared(COLUMN_TYPES):
            yield changes | {"column_types": {**self._best["column_types"], column: declared}}

    def _header_converters(self) -> Iterator[_Changes]:
        for converter in get_args(Debezium.model_fields["header_converter"].annotation):
            changes = {"header_converter": converter}
            yield changes
            yield from self._column_types(self._best["id_column"], changes)

    def _header_names(self) -> list[str]:
        records = [*(sample.theirs for sample in self._samples), *self._ours]
        return sorted(
            {
                n
                for record in records
                if isinstance(record, ComparedRecord)
                for n, _ in record.headers
            }
        )

    def _placements(self, name: str) -> Iterator[_Changes]:
        """Yield the settings without this header, and with each column in it."""
        if name == ID_HEADER:
            yield from self._column_types(self._best["id_column"], {})
            return
        others = tuple(
            header for header in self._best["headers"] if header.rpartition(":")[2] != name
        )
        kept = {entry.partition(":")[0] for entry in (*others, *self._best["envelope"])}
        kept.add(self._best["id_column"])
        types = {
            column: column_type
            for column, column_type in self._best["column_types"].items()
            if column in kept
        }
        yield {"headers": others, "column_types": types}
        for column in sorted({key for sample in self._samples for key, _ in sample.row.metadata}):
            item = name if column == name else f"{column}:{name}"
            known = item in self._best["headers"]
            changes = {"headers": self._best["headers"] if known else (*others, item)}
            yield changes
            yield from self._column_types(column, changes)

    def _notes(self, ours: Sequence[ComparedRecord | str]) -> list[str]:
        pairs = zip(self._samples, ours, strict=True)
        column = self._config.journals[self._journal].effective_layout.event_type
        notes = (note for sample, own in pairs for note in _notes(sample, own, column))
        return list(dict.fromkeys(notes))


def _misses(part: Part, samples: Sequence[Sample], ours: Sequence[ComparedRecord | str]) -> int:
    """Count the keys, values or headers that differ. A parked event counts more than any record."""
    misses = 0
    for (*_, theirs), own in zip(samples, ours, strict=True):
        if isinstance(own, str):
            misses += 2 + (len(theirs.headers) if part is Part.HEADERS else 0)
        elif part is Part.HEADERS:
            misses += len(set(theirs.headers) ^ set(own.headers))
        else:
            misses += theirs.key != own.key if part is Part.KEY else theirs.value != own.value
    return misses


def _total(samples: Sequence[Sample], ours: Sequence[ComparedRecord | str]) -> int:
    return sum(_misses(part, samples, ours) for part in _PARTS)


def _notes(sample: Sample, ours: ComparedRecord | str, type_column: str | None) -> Iterator[str]:
    """Describe a difference that no setting has removed, from the bytes."""
    theirs, parked = sample.theirs, isinstance(ours, str)
    own = (
        ComparedRecord(theirs.partition, b"", b"", theirs.headers)
        if isinstance(ours, str)
        else ours
    )
    for part, wanted, found in (("key", theirs.key, own.key), ("value", theirs.value, own.value)):
        if wanted is not None and wanted != found and (not parked or _is_avro(wanted)):
            yield from _encoding_notes(part, wanted, found)
    if theirs.key == own.key and theirs.partition != own.partition:
        yield "a custom partitioner is not supported, nor partitions added since these events"
    for name, value in theirs.headers:
        if name in TRACE_HEADERS and name not in dict(own.headers):
            setting = f"`columns.trace_context: {DEBEZIUM_TRACE_COLUMN}`"
            yield f"if a column has the span context, set {setting} or its name, {_REINSTALL}"
        elif name not in dict(own.headers):
            is_type = value == (sample.row.event_type or "").encode(errors="replace")
            column = type_column if value and is_type and type_column else "COLUMN"
            yield (
                f"for the header {printable(name)}, add {column} to `columns.headers` and "
                f"{column}:{printable(name)} to `records.debezium.headers`, {_REINSTALL}"
            )


def _encoding_notes(part: str, theirs: bytes, ours: bytes | None) -> Iterator[str]:
    setting, document = f"records.debezium.{part}_converter", _json(theirs)
    if _is_avro(theirs):
        yield (
            f"the connector's {part}s look like AvroConverter's: they need `{setting}: avro` or "
            "`apicurio-avro`, its registry in `schema_registry.url`, and its column types"
        )
    elif document is not None and document == _json(ours or b""):
        yield f"the {part}s are equal as JSON, but spelled differently"
    elif theirs.startswith(b'{"schema":'):
        yield (
            f"the connector's {part}s look like JsonConverter's with schemas: they need "
            f"`{setting}: json-schemas`, and its column types and placements"
        )
    elif part == "value" and isinstance(document, dict) and "payload" in document:
        yield "if the connector places columns in the envelope, set `records.debezium.envelope`"


def _is_avro(data: bytes | None) -> bool:
    return data is not None and len(data) >= _AVRO_PREFIX and data[0] == 0


def _json(data: bytes) -> object:
    with suppress(ValueError, RecursionError):
        return json.loads(data)
    return None


def _yaml(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
