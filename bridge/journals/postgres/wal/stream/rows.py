"""Logged rows as the reader buffers them. Small ones stay messages until a page is converted."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence, Sized
from dataclasses import dataclass, field
from itertools import compress, groupby
from typing import Any, overload

from bridge.core.model.columns import SortKeys
from bridge.journals.postgres.wal.stream.oversized_values import TableLookup
from bridge.journals.postgres.wal.stream.pgoutput import RelationMessage, columns_of

__all__ = ["RowPlan", "Types", "WalRow", "WalRows"]

Types = tuple[str, ...] | str
"""The SQL type of each column that is read, or why the columns cannot be identified."""


@dataclass(slots=True)
class WalRow:
    """The columns of a logged row that are read.

    Attributes:
        sort_key: LSN of its commit, and its index in the transaction.
        values: as the server prints them, in the order of `read_columns`; None for NULL.
        left_out: sizes of the values that are over the limits, by column. They count as NULL.
        size: bytes of the other values, roughly as stored.
        committed_ms: the time of its commit.
        relation: describes its table; None for a logical decoding message.
        message: the whole row, if the decoder keeps that; see `Decoder.whole`.
        omitted: the indexes of its columns that no setting names.
        abridged: instead, for a row with `left_out`: all values, with placeholders for large ones.
        stored: looks those up in the table.
        is_stored: the table was found to have them, so `abridged` may serve as the whole row.
    """

    sort_key: tuple[int, int]
    types: Types
    values: list[bytes | None]
    left_out: Mapping[str, int]
    size: int
    committed_ms: int = 0
    relation: RelationMessage | None = None
    message: bytes | None = None
    omitted: Collection[int] = ()
    abridged: Sequence[bytes | None] = ()
    stored: TableLookup | None = None
    is_stored: bool = False


@dataclass(frozen=True, slots=True)
class RowPlan:
    """How to read the rows of one relation description.

    Attributes:
        width: the number of columns that are read.
        slots: for each logged column, its index among those that are read; None if it is not.
        keeps_rows: a `WalRow` gets its whole message.
        binary: indexes of the columns that are printed in hexadecimal.
        names: the schema and the table, as the last two values of a journal of many tables.
        omitted: indexes of the logged columns that the copy of a parked row must not hold.
        mark_slots: like `slots`, for the column of `Layout.sent` alone; none without that column.
    """

    types: Types
    width: int
    slots: Sequence[int | None] = ()
    relation: RelationMessage | None = None
    keeps_rows: bool = False
    binary: Sequence[int] = ()
    names: Sequence[bytes] = ()
    omitted: frozenset[int] = frozenset()
    mark_slots: Sequence[int | None] = ()
    has_boolean_mark: bool = False


@dataclass(slots=True)
class WalRows(Sequence[WalRow]):
    """Logged rows by column. Each `WalRow` that was not added as one is built on request.

    Attributes:
        lsns, indexes: the two fields of the sort keys.
        sizes: the bytes that each row takes in memory.
        contents: the message of a small row, all of whose values are within the limits. Any other
            row is decoded at once, and its plan has no slots.
    """

    lsns: list[int] = field(default_factory=list)
    indexes: list[int] = field(default_factory=list)
    committed_ms: list[int] = field(default_factory=list)
    sizes: list[int] = field(default_factory=list)
    plans: list[RowPlan] = field(default_factory=list)
    contents: list[Any] = field(default_factory=list)

    @classmethod
    def of(cls, rows: Iterable[WalRow]) -> WalRows:
        """Return any rows by column; it costs nothing if they are already."""
        if isinstance(rows, WalRows):
            return rows
        found = cls()
        for row in rows:
            found.add_decoded(row)
        return found

    def add(self, lsn: int, index: int, time_ms: int, plan: RowPlan, message: Sized) -> None:
        """Append a small row."""
        self.lsns.append(lsn)
        self.indexes.append(index)
        self.committed_ms.append(time_ms)
        self.sizes.append(len(message))
        self.plans.append(plan)
        self.contents.append(message)

    def add_decoded(self, row: WalRow) -> None:
        """Append any other row."""
        self.add(*row.sort_key, row.committed_ms, RowPlan(row.types, len(row.values)), b"")
        self.sizes[-1], self.contents[-1] = row.size, row

    def followed_by(self, later: WalRows) -> WalRows:
        """Return the rows of both."""
        return WalRows(*map(list.__add__, self._columns, later._columns, strict=True))

    def where(self, is_kept: Sequence[bool]) -> WalRows:
        """Return the rows whose item of `is_kept` is true."""
        return WalRows(*(list(compress(column, is_kept)) for column in self._columns))

    def with_first_types(self) -> WalRows:
        """Return the rows up to the first whose types differ."""
        _, alike = next(groupby([plan.types for plan in self.plans]))
        return self[: len(list(alike))]

    @property
    def last_key(self) -> tuple[int, int]:
        """The sort key of the last row."""
        return self.lsns[-1], self.indexes[-1]

    @property
    def sort_keys(self) -> SortKeys:
        """The sort key of each row."""
        return SortKeys([self.lsns, self.indexes])

    def decoded(self) -> dict[int, WalRow]:
        """Return the rows that were added decoded, by their index."""
        return {at: row for at, row in enumerate(self.contents) if type(row) is WalRow}

    def values(self) -> list[list[bytes | None]]:
        """Return `WalRow.values` of at least one row, by column."""
        plans = self.plans
        columns = columns_of(self.contents, [plan.slots for plan in plans], plans[0].width)
        for at in (at for at, plan in enumerate(plans) if plan.names):
            columns[-2][at], columns[-1][at] = plans[at].names
        for at, row in self.decoded().items():
            for column, value in zip(columns, row.values, strict=True):
                column[at] = value
        return columns

    @property
    def _columns(self) -> tuple[list[Any], ...]:
        return self.lsns, self.indexes, self.committed_ms, self.sizes, self.plans, self.contents

    def __len__(self) -> int:
        return len(self.lsns)

    def __iter__(self) -> Iterator[WalRow]:
        values = map(list, zip(*self.values(), strict=True)) if self else ()
        for lsn, index, time_ms, size, plan, content, row_values in zip(
            *self._columns, values, strict=True
        ):
            if type(content) is WalRow:
                yield content
                continue
            whole = content if plan.keeps_rows else None
            sort_key, relation = (lsn, index), plan.relation
            yield WalRow(
                sort_key, plan.types, row_values, {}, size, time_ms, relation, whole, plan.omitted
            )

    @overload
    def __getitem__(self, at: int) -> WalRow: ...
    @overload
    def __getitem__(self, at: slice) -> WalRows: ...
    def __getitem__(self, at: int | slice) -> WalRow | WalRows:
        if isinstance(at, slice):
            return WalRows(*(column[at] for column in self._columns))
        [row] = WalRows(*([column[at]] for column in self._columns))
        return row
