"""List a journal's backfill in `bridge_before`: by its keys, or with new sequence numbers."""

from psycopg import sql

from bridge.core.model.positions import WalPosition
from bridge.journals.log.numbering import Numbering
from bridge.journals.log.old_rows import MAX_SUMMED_ROWS, OLD_ROWS_KEY, number_backfill
from bridge.journals.postgres.db import catalog
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import BEFORE_TABLE
from bridge.journals.postgres.db.table_expressions import (
    journal_source,
    row_age,
    stored_source,
    with_parameters,
)
from bridge.journals.postgres.wal.publication.unlisted_tables import record_unlisted
from bridge.journals.postgres.wal.slot import WalDatabase
from bridge.journals.postgres.wal.stream.backlog import pending_digests, pending_rows
from bridge.logs import get_logger

__all__ = ["KeyListing", "NumberListing", "listing_of"]

_log = get_logger("bridge.journals")


class _Listing:
    def __init__(self, database: WalDatabase, url: str) -> None:
        self._database = database
        self._table = database.table
        self._url = url


class KeyListing(_Listing):
    """The backfill of a table with sequence numbers: ranges of them, for each entity."""

    def statement(self) -> str:
        """Return the statement of `write`."""
        return self._database.statement("note_before")

    def write(self, _start: str, /) -> None:
        """List the rows that the open transaction sees."""
        self._database.execute("note_before")

    def unlist_logged(self, since: WalPosition, until: int) -> int:
        """Leave a part of the log to the stream; return how many of its events were not listed.

        The list stays as it is, because the reader drops a logged event whose key it has.
        """
        blocks = pending_rows(self._url, "bridge install", self._table, since, until)
        return sum(not row.is_backfill for rows in blocks for row in rows)

    def count_only_in_log(self, since: WalPosition) -> int:
        """Count the logged events whose rows may be gone."""
        journal = with_parameters(journal_source(self._table))
        statement = compose("state", "deleted_among", journal=journal).encode()
        deleted = 0
        for keys in filter(None, pending_rows(self._url, "bridge install", self._table, since)):
            params = [[key.persistence_id for key in keys], [key.sequence_nr for key in keys]]
            [(count,)] = self._database.conn.execute(statement, params)
            deleted += count
        return deleted

    def count_deleted(self, _after: int, /) -> int:
        """Count the listed rows with an assigned number above this one that are gone."""
        return 0


class NumberListing(_Listing):
    """The backfill of an outbox table: each row's digest with its number. It is a `ListedTable`."""

    def statement(self) -> str:
        rows = self._on_rows("backfill_rows", floor=sql.SQL("$2"))
        return self._database.statement("number_before", base=sql.SQL("$1"), rows=sql.SQL(rows))

    def write(self, start: str, /) -> Numbering:
        database = self._database
        [(base,)] = database.execute("clock_us")
        numbering, old = number_backfill(self, database.state(), self._table.layout, start, base)
        database.write_state(OLD_ROWS_KEY, old.text)
        return numbering

    def unlist_logged(self, since: WalPosition, until: int | None = None) -> int:
        unlisted = 0
        for keys in pending_digests(self._url, self._table, since, until):
            listed = self._database.execute("forget_logged", keys=sql.Literal(keys)).rowcount
            unlisted += len(keys) - listed
        return unlisted

    def count_only_in_log(self, since: WalPosition) -> int:
        """Count all: no row can be found by its number."""
        return sum(map(len, pending_rows(self._url, "bridge install", self._table, since)))

    def count_deleted(self, after: int, /) -> int:
        if not catalog.relation(self._database.conn, self._table.home, BEFORE_TABLE):
            return 0
        [(count,)] = self._database.execute("count_deleted", after=sql.Literal(after))
        return int(count)

    def highest_age(self) -> int | None:
        [(highest,)] = self._database.conn.execute(self._on_rows("floor").encode())
        return None if highest is None else int(highest)

    def sum_old_rows(self, floor: int) -> tuple[int, int]:
        limit = sql.Literal(MAX_SUMMED_ROWS)
        statement = self._on_rows("sum_old_rows", floor=sql.Literal(floor), limit=limit)
        [(count, total)] = self._database.conn.execute(statement.encode())
        return int(count), int(total)

    def number_rows(self, base: int, above: int | None, marked_above: int | None) -> int:
        database = self._database
        if self._table.is_pattern:
            record_unlisted(database)
        rows = sql.SQL(self._on_rows("backfill_rows", marked_above, floor=sql.Literal(above)))
        count = database.execute("number_before", base=sql.Literal(base), rows=rows).rowcount
        without_order = compose("state", "without_order", journal=rows)
        if count > 1 and database.conn.execute(without_order.encode()).rowcount:
            _log.warning("backfill_order_unknown", table=self._table.display_name)
        return count

    def _on_rows(self, name: str, marked_above: int | None = None, **more: sql.Composable) -> str:
        """Return a statement about the table's rows, as they are stored."""
        stored = stored_source(self._table, "xmin", "cmin", sent_up_to=marked_above)
        return self._database.statement(name, stored=stored, age=row_age(self._table), **more)


def listing_of(database: WalDatabase, url: str) -> KeyListing | NumberListing:
    """Return the listing that fits the table's layout."""
    kind = KeyListing if database.table.layout.sequence_nr else NumberListing
    return kind(database, url)
