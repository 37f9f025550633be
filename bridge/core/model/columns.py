"""Rows that are kept by column. An object for a row is built only when somebody asks for one.

The relay is bound by the interpreter, and objects for each row would cost more than sending it.
A column is a plain list or tuple, so that `map` and `zip` do a stage's work without Python code.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain, compress, count, repeat
from operator import is_
from typing import Any, Self, overload

from bridge.core.model.positions import SortKey
from bridge.core.model.rows import JournalRow, UnreadableRow, new_row

__all__ = ["Metadata", "MetadataColumns", "Rows", "SortKeys", "metadata_names", "metadata_values"]

Metadata = tuple[tuple[str, str], ...]
"""See `JournalRow.metadata`."""


@dataclass(frozen=True, slots=True, eq=False)
class SortKeys(Sequence[SortKey]):
    """The sort keys of some rows, with a column for each of their fields."""

    columns: Sequence[Sequence[Any]]

    @classmethod
    def of(cls, keys: Sequence[SortKey]) -> SortKeys:
        """Return at least one key by column; they must have the same fields."""
        return keys if isinstance(keys, SortKeys) else cls(list(zip(*keys, strict=True)))

    def with_field(self, column: Sequence[Any]) -> SortKeys:
        """Return the keys with one more field at their end."""
        return SortKeys([*self.columns, column])

    def __len__(self) -> int:
        return len(self.columns[0])

    def __iter__(self) -> Iterator[SortKey]:
        return zip(*self.columns, strict=True)

    @overload
    def __getitem__(self, at: int) -> SortKey: ...
    @overload
    def __getitem__(self, at: slice) -> SortKeys: ...
    def __getitem__(self, at: int | slice) -> SortKey | SortKeys:
        parts: list[Any] = [column[at] for column in self.columns]
        return SortKeys(parts) if isinstance(at, slice) else tuple(parts)


@dataclass(frozen=True, slots=True, eq=False)
class MetadataColumns(Sequence[Metadata]):
    """The metadata of rows that all have the same names.

    Attributes:
        names: sorted; at least one.
        columns: the values of each name, in valid UTF-8.
    """

    names: Sequence[str]
    columns: Sequence[Sequence[bytes]]

    def __len__(self) -> int:
        return len(self.columns[0])

    def __iter__(self) -> Iterator[Metadata]:
        named = zip(self.names, self.columns, strict=True)
        pairs = [zip(repeat(name), map(bytes.decode, values)) for name, values in named]
        return zip(*pairs, strict=True)

    @overload
    def __getitem__(self, at: int) -> Metadata: ...
    @overload
    def __getitem__(self, at: slice) -> MetadataColumns: ...
    def __getitem__(self, at: int | slice) -> Metadata | MetadataColumns:
        if isinstance(at, slice):
            return MetadataColumns(self.names, [column[at] for column in self.columns])
        return tuple(zip(self.names, [values[at].decode() for values in self.columns], strict=True))


def metadata_names(metadata: Sequence[Metadata]) -> set[str]:
    """Return the names that any of the rows has."""
    if isinstance(metadata, MetadataColumns):
        return set(metadata.names)
    return {name for pairs in metadata for name, _ in pairs}


def metadata_values(metadata: Sequence[Metadata], name: str) -> list[str | None]:
    """Return each row's value for a name; None where it has none."""
    if isinstance(metadata, MetadataColumns) and name in metadata.names:
        return list(map(bytes.decode, metadata.columns[metadata.names.index(name)]))
    return [dict(pairs).get(name) for pairs in metadata]


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class Rows(Sequence[JournalRow]):
    """Some events, with a column for each field of `JournalRow`. It equals a list of the same rows.

    Attributes:
        built: the rows from which the columns were taken, if any. Only they can be instances of a
            subclass, such as `UnreadableRow`.
    """

    persistence_ids: Sequence[str]
    sequence_nrs: Sequence[int]
    payloads: Sequence[bytes | None]
    tags: Sequence[tuple[str, ...]]
    timestamps_ms: Sequence[int]
    event_types: Sequence[str | None]
    content_types: Sequence[str | None]
    metadata: Sequence[Metadata]
    places: Sequence[SortKey]
    built: Sequence[JournalRow] | None = field(default=None, kw_only=True)

    __hash__ = None  # type: ignore[assignment]

    @classmethod
    def of(cls, rows: Iterable[JournalRow]) -> Self:
        """Return any rows by column; it costs nothing if they are already."""
        if isinstance(rows, cls):
            return rows
        built = list(rows)
        columns = zip(*built, strict=True) if built else [()] * len(JournalRow._fields)
        return cls(*columns, built=built)

    @classmethod
    def joined(cls, parts: Sequence[Sequence[JournalRow]]) -> Self:
        """Return the rows of several parts, in order."""
        return cls.of(parts[0] if len(parts) == 1 else chain.from_iterable(parts))

    @property
    def columns(self) -> tuple[Sequence[Any], ...]:
        """In the order of a row's fields."""
        return (
            self.persistence_ids,
            self.sequence_nrs,
            self.payloads,
            self.tags,
            self.timestamps_ms,
            self.event_types,
            self.content_types,
            self.metadata,
            self.places,
        )

    def unreadable(self) -> list[int]:
        """Return the index of each `UnreadableRow`."""
        types = map(type, self.built or ())
        return list(compress(count(), map(is_, types, repeat(UnreadableRow), strict=False)))

    def where(self, is_kept: Sequence[object]) -> Rows:
        """Return the rows whose item of `is_kept` is true."""
        if all(is_kept):
            return self
        if self.built is not None:
            return Rows.of(compress(self.built, is_kept))
        columns: list[Any] = [list(compress(column, is_kept)) for column in self.columns]
        return Rows(*columns)

    def readable(self) -> Rows:
        """Return the rows without any `UnreadableRow`."""
        if not self.unreadable():
            return self
        return Rows.of(row for row in self if type(row) is not UnreadableRow)

    def __len__(self) -> int:
        return len(self.persistence_ids)

    def __iter__(self) -> Iterator[JournalRow]:
        if self.built is not None:
            return iter(self.built)
        return map(new_row, zip(*self.columns, strict=True))

    @overload
    def __getitem__(self, at: int) -> JournalRow: ...
    @overload
    def __getitem__(self, at: slice) -> Rows: ...
    def __getitem__(self, at: int | slice) -> JournalRow | Rows:
        if isinstance(at, slice):
            built = None if self.built is None else self.built[at]
            parts: list[Any] = [column[at] for column in self.columns]
            return Rows(*parts, built=built)
        if self.built is not None:
            return self.built[at]
        return new_row(tuple([column[at] for column in self.columns]))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and list(self) == list(other)

    def __repr__(self) -> str:
        return f"Rows({list(self)})"
