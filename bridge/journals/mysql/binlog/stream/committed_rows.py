"""Committed rows of the binary log, by column."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import chain, compress, groupby
from operator import attrgetter, itemgetter
from typing import Any, NamedTuple

from bridge.core.model.columns import SortKeys
from bridge.core.model.gtids import GtidState
from bridge.core.model.positions import BinlogPosition
from bridge.journals.mysql.binlog.events.rows import LoggedRows, RowForm
from bridge.journals.mysql.binlog.events.values import Value

__all__ = ["CommittedRows", "Step", "joined_by_form"]


@dataclass(slots=True)
class CommittedRows:
    """Some `LoggedRows`, with the time and the place of each.

    Attributes:
        committed_ms: the commit time of each row's transaction.
        preceding: the GTIDs before that transaction.
        numbers: each row's number in it, from 1.
    """

    form: RowForm
    values: Sequence[Sequence[Value]]
    sizes: Sequence[int]
    images: Sequence[bytes | None]
    committed_ms: Sequence[int]
    preceding: Sequence[str]
    numbers: Sequence[int]

    @classmethod
    def unsent(
        cls,
        logged: LoggedRows,
        committed_ms: Sequence[int],
        preceding: Sequence[str],
        numbers: Sequence[int],
    ) -> CommittedRows:
        """Return the rows that were inserted without a poller's mark."""
        form, values, sizes, images, is_sent = logged
        rows = cls(form, values, sizes, images, committed_ms, preceding, numbers)
        if not any(is_sent):
            return rows
        is_kept = [not sent for sent in is_sent]
        return rows._mapped(lambda column: list(compress(column, is_kept)))

    @property
    def places(self) -> SortKeys:
        """The rows' sort keys."""
        return SortKeys([self.preceding, self.numbers])

    @property
    def start(self) -> BinlogPosition:
        """The position just before the first row."""
        return BinlogPosition(GtidState.parse(self.preceding[0]), self.numbers[0] - 1)

    def __len__(self) -> int:
        return len(self.sizes)

    def __getitem__(self, rows: slice) -> CommittedRows:
        return self._mapped(itemgetter(rows))

    def _mapped(self, change: Callable[[Sequence[Any]], Sequence[Any]]) -> CommittedRows:
        values = list(map(change, self.values))
        return CommittedRows(self.form, values, *map(change, _other_columns(self)))


class Step(NamedTuple):
    """Some progress through the log.

    Attributes:
        rows: None if it passes no row of the table.
        end: the position after it.
    """

    rows: CommittedRows | None
    end: BinlogPosition


_other_columns = attrgetter("sizes", "images", "committed_ms", "preceding", "numbers")


def joined_by_form(blocks: Sequence[CommittedRows]) -> Iterator[CommittedRows]:
    """Join the neighbours that have the same form."""
    for form, group in groupby(blocks, key=attrgetter("form")):
        alike = list(group)
        if len(alike) == 1:
            yield alike[0]
        else:
            values = _joined([rows.values for rows in alike])
            yield CommittedRows(form, values, *_joined(list(map(_other_columns, alike))))


def _joined(blocks: Sequence[Sequence[Sequence[Any]]]) -> list[list[Any]]:
    return [list(chain.from_iterable(parts)) for parts in zip(*blocks, strict=True)]
