"""The part of the `OutboxTable` port that PostgreSQL and MySQL share.

A receipt says that a relay has read a row from the log, and under which sequence number. Receipts
share the backfill's table `bridge_before`, whose column names do not fit them. The format is
released. The number column is `first_nr` on PostgreSQL, and `sequence_nr` on MySQL:

    entry               persistence_id           number column
    row of a backfill   DIGEST                   its sequence number
    receipt             read:DIGEST              minus its sequence number
    receipt of `verify` read:DIGEST              minus the Unix time in seconds
    bundle of receipts  readsT N DIGEST DIGEST … minus N, the first of consecutive numbers

The prefix keeps a backfill from joining a receipt, and the sign keeps it from counting one.

A digest is random, so each receipt goes to another page of the index. Beside a week of receipts,
nearly each one would make the database write a whole page to its log. So the relay appends bundles,
and the clean-up splits them only when their rows are due. T, the earliest time of those rows in
seconds since 1970, sorts them for that. A bundle without T is due at once.
"""

import json
import re
from abc import abstractmethod
from collections.abc import Callable, Iterator, Sequence, Set
from functools import partial
from operator import itemgetter
from typing import Any, Final, NamedTuple

from bridge.core.clean_up import OldRow
from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.numbering import last_number
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.model.rows import JournalRow, UnreadableRow
from bridge.journals.ports.outbox_table import MARKS_KEY, OutboxTable
from bridge.journals.shared.lazy_connection import Closeable, LazyConnection
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.shared.rows.mapper import RowMaker
from bridge.journals.shared.rows.raw import PAYLOAD, SIZE, RawRow
from bridge.journals.shared.state import SqlState
from bridge.journals.shared.verify.source import tag_reader
from bridge.journals.trigger.repeated_rows import UNCHECKED_KEY, UUID
from bridge.layouts import Layout, reference
from bridge.logs import get_logger
from bridge.logs.rate_limit import LogRateLimiter

__all__ = [
    "BLOCK_ROWS",
    "EVENT_ROWS",
    "RECEIPT_PREFIX",
    "UNMARKED",
    "ListedRow",
    "SqlOutboxTable",
    "warn_of_no_receipts",
    "whole_row",
]

BLOCK_ROWS: Final = 2_000
"""Rows of a listing that are fetched at a time."""

EVENT_ROWS: Final = 200
"""Rows that are fetched at a time with their payloads."""

RECEIPT_PREFIX: Final = "read:"

_BUNDLE_PREFIX: Final = "reads"

_BUNDLED_FROM: Final = 1_000
"""The receipts of so large a page share rows, which the clean-up splits after the backlog."""

_BUNDLED_FROM_AGE_MS: Final = 60_000
"""Rows that are deleted sooner keep the index small, so a bundle would only add a step."""

_PAGE_BUNDLES: Final = 500

_MAX_SECONDS: Final = 10**10 - 1
"""The times of bundles are below this, so that ten digits sort them."""

UNMARKED: Final = "^(false|0|)$|^[01][0-9]{3}-"
"""Matches the text of an unset flag or time. Some languages write an early date for none."""

_UNSENDABLE = re.compile(r"[\0\ud800-\udfff]")

_log = get_logger("bridge.journals")
_log_limiter = LogRateLimiter(600.0)


class ListedRow(NamedTuple):
    """The columns that describe an old row in a listing; `is_null` refers to its payload."""

    digest: str | None
    event_id: str | None
    persistence_id: str | None
    tags: str | None
    is_sent: int
    is_null: int
    numbers: object


def warn_of_no_receipts(display_name: str, cause: str) -> None:
    """Log that a reader may not write receipts. It continues: no event waits for the clean-up."""
    if _log_limiter.due(display_name):
        _log.warning(
            "table_not_cleaned",
            error=f"journal {display_name}: cannot record which rows were read: {cause}",
            hint="run `bridge init --relay-role`; the rows that are read until then stay",
        )


def whole_row(raw: RawRow, make: RowMaker, max_bytes: int) -> JournalRow:
    """Convert a row of a query that has withheld or cut the values above `max_bytes`."""
    row = make(raw, raw[PAYLOAD])
    if raw[SIZE] <= max_bytes:
        return row
    reason = "it exceeds relay.max_payload_bytes or relay.max_metadata_bytes"
    return UnreadableRow.of(row, reason, payload_bytes=raw[SIZE], tags_known=bool(row.tags))


def _numbers(column: object) -> tuple[int, ...]:
    """Parse NULL, a number, or several with commas."""
    return () if column is None else tuple(map(int, str(column).split(",")))


class SqlOutboxTable[Handle: Closeable](LazyConnection[Handle], OutboxTable):
    """An `OutboxTable` over its own connection; a subclass adds the statements on the table.

    Args:
        state: the relay's rows in `bridge_state`.
        installed: those of the installation, which several relays may share.
        age_ms: see ``delete_after_ms``.
    """

    def __init__(
        self,
        state: SqlState[Handle],
        installed: SqlState[Handle],
        layout: Layout,
        age_ms: int,
        *,
        reads_log: bool,
    ) -> None:
        self._state = state
        self._installed = installed
        self._read_tags = tag_reader(layout)
        self._id_header = reference(layout.identity or "").header
        self._age_ms = age_ms
        self._reads_log = reads_log

    def noted_marks(self) -> str | None:
        with self._session() as conn:
            return self._installed.get(conn, MARKS_KEY)

    def note_marks(self, text: str, /) -> None:
        with self._session() as conn:
            self._installed.put(conn, MARKS_KEY, text)

    def stored(self, key: str, /) -> str | None:
        with self._session() as conn:
            return self._state.get(conn, key)

    def store(self, key: str, text: str, /) -> None:
        with self._session() as conn:
            self._state.put(conn, key, text)

    def has_had_cursor(self) -> bool:
        with self._session() as conn:
            return Witness(self._state).was_committed(conn)

    def require_identity(self, identity: JournalIdentity, /) -> None:
        with self._session() as conn:
            Witness(self._state).establish(conn, identity)

    def overtaken_keys(self) -> Sequence[tuple[str, tuple[str, ...]]]:
        return [(key, self._read_tags(tags) or ()) for key, tags in self._overtaken()]

    def has_rows_without_time(self) -> bool:
        return bool(self._age_ms and self._rows("row_without_time"))

    def with_receipts(self, rows: Sequence[OldRow]) -> Sequence[OldRow]:
        if not self._reads_log:
            return rows
        found = dict(self._receipts([row.key for row in rows]))
        return [row._replace(numbers=_numbers(found[row.key])) for row in rows]

    def prepare_receipts(self, events: Sequence[JournalRow]) -> Callable[[], None]:
        ids = [dict(event.metadata).get(self._id_header, "") for event in events]
        if not "".join(ids).isprintable():  # a bad id must not fail the others' receipts
            ids = [_UNSENDABLE.sub("?", event_id) for event_id in ids]
        keys, numbers, payloads, _, times_ms, *_ = zip(*events, strict=True)
        encoded = self._encode(ids, keys, payloads, numbers)
        is_kept = self._age_ms >= _BUNDLED_FROM_AGE_MS
        is_consecutive = numbers[-1] - numbers[0] + 1 == len(numbers)
        if not (is_consecutive and (is_kept or len(numbers) >= _BUNDLED_FROM)):
            return partial(self._add, "add_receipts", encoded, "")
        earliest_s = min(max(0, min(times_ms) // 1_000), _MAX_SECONDS - 1)
        prefix = f"{_BUNDLE_PREFIX}{earliest_s:010}" if is_kept else _BUNDLE_PREFIX
        return partial(self._add, "add_bundles", encoded, prefix)

    def split_bundles(self) -> bool:
        # A bundle's time is rounded down, and the bound is exclusive. Without an age, all are due.
        ahead_s = 2 - self._age_ms // 1_000 if self._age_ms else _MAX_SECONDS
        return self._split(self._bundles(_BUNDLE_PREFIX, ahead_s, _PAGE_BUNDLES))

    def search_bundles(self, keys: Set[str]) -> Iterator[bool]:
        after = _BUNDLE_PREFIX
        while page := self._bundles(after, _MAX_SECONDS, _PAGE_BUNDLES):
            yield self._split([entry for entry in page if not keys.isdisjoint(entry.split())])
            after = page[-1]

    def _bundles(self, after: str, ahead_s: int, limit: int) -> list[str]:
        bounds = {"after": after, "ahead_s": ahead_s, "max_s": _MAX_SECONDS, "limit": limit}
        return [entry for (entry,) in self._rows("bundles", **bounds)] if self._reads_log else []

    def _split(self, entries: Sequence[str]) -> bool:
        receipts: list[tuple[int, str]] = []
        for _prefix, first, *keys in map(str.split, entries):
            receipts += enumerate(keys, start=int(first))
        if receipts:
            self.add_receipts(sorted(receipts, key=itemgetter(1)))  # in the order of the index
            self._delete_entries(entries)
        return bool(receipts)

    def add_receipts(self, numbered_keys: Sequence[tuple[int, str]]) -> None:
        self._rows("add_receipts_by_key", receipts=json.dumps(numbered_keys))

    def delete_receipts(self, keys: Sequence[str]) -> None:
        if self._reads_log:
            listed = keys if self._rows("first_of_backfill") else ()
            self._delete_entries([*listed, *(RECEIPT_PREFIX + key for key in keys)])

    def highest_read(self, position: Position) -> int:
        if isinstance(position, BackfillPosition) and position.after is None:
            return 0
        return last_number(position) if self._reads_log else self._highest_copied(position)

    @abstractmethod
    def _rows(self, name: str, **params: object) -> Sequence[tuple[Any, ...]]:
        """Execute a statement of `outbox_table.sql`."""

    @abstractmethod
    def _encode(self, *columns: Sequence[Any]) -> object:
        """Encode the event ids, persistence ids, payloads and numbers of events for `_add`."""

    @abstractmethod
    def _add(self, name: str, encoded: Any, prefix: str) -> None:
        """Execute a statement that adds receipts. Only warn if the role is not allowed to.

        Args:
            prefix: the first word of each bundle; empty for single receipts.
        """

    @abstractmethod
    def _delete_entries(self, entries: Sequence[str]) -> None:
        """Delete these entries of `bridge_before`, unless one is locked."""

    @abstractmethod
    def _overtaken(self) -> Sequence[tuple[Any, ...]]:
        """Implement `overtaken_keys`, with the tags as their column has them."""

    @abstractmethod
    def _receipts(self, keys: Sequence[str]) -> Sequence[tuple[Any, ...]]:
        """Return each digest with its numbers, in the form that `_numbers` takes."""

    @abstractmethod
    def _highest_copied(self, position: Position) -> int:
        """Implement `highest_read` for the trigger."""

    def _old_row(self, location: tuple[Any, ...], row: ListedRow) -> OldRow:
        names = row.digest or "", row.event_id or "", row.persistence_id or ""
        tags, numbers = self._read_tags(row.tags) or (), _numbers(row.numbers)
        return OldRow(location, *names, tags, bool(row.is_sent), numbers, bool(row.is_null))

    def _parameters(self) -> dict[str, object]:
        """Return the parameters of the statements that list rows."""
        with self._session() as conn:
            unchecked = int(self._installed.get(conn, UNCHECKED_KEY) or 0)
        return {"age_ms": self._age_ms, "unchecked": unchecked, "uuid": UUID}
