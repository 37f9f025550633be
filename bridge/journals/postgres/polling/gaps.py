"""The PostgreSQL queries for the `gaps` ordering."""

from collections.abc import Sequence
from dataclasses import replace

from psycopg import Connection, sql
from psycopg.rows import TupleRow

from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.core.model.rows import JournalRow, RowKey
from bridge.drivers.failures import not_connected
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.catalog import relation
from bridge.journals.postgres.db.id_holders import Allocation, SequenceHorizon, allocation
from bridge.journals.postgres.db.pages import read_rows
from bridge.journals.postgres.db.read_queries import Query, ReadQueries
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table import JournalTable
from bridge.journals.postgres.db.table_expressions import read_source, with_parameters
from bridge.journals.postgres.polling.catalog_watch import CatalogWatch
from bridge.journals.postgres.polling.probe import RowProbe
from bridge.journals.postgres.polling.reader_base import PollingReader
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.restores.id_reuse import SENTINEL_KEY, SentinelEvent

__all__ = ["PostgresGaps"]

_FILE = "gaps"


class PostgresGaps(PollingReader):
    """The `GapsDatabase` of a table whose ids come from a sequence."""

    def __init__(self, target: SqlTarget[JournalTable], options: ReaderOptions) -> None:
        super().__init__(target, options)
        self._conn: Connection[TupleRow] | None = None
        self._watch: CatalogWatch | None = None
        self._probe: RowProbe | None = None
        self._sequence = 0
        self._full_page = 0

    def connect(self) -> None:
        self._conn = conn = self._connect()
        with self._errors("opening"):
            self._table = self._state.locate(conn)
            self._queries = ReadQueries(self._table, self._limits).on(conn)
            self._watch = CatalogWatch(conn, self._table)
            self._probe = RowProbe(conn, self._table, self._watch)
            sequence = relation(conn, self._table.sequence_schema, self._table.sequence)
            self._sequence = sequence.oid if sequence else 0

    def establish(self, cursor: Cursor | None) -> JournalIdentity:
        with self._errors("opening"):
            return self._establish(self._live(), cursor)

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        return self._renew(self._live(), committed)

    def note(self) -> str | None:
        with self._errors():
            return self._state.get(self._live(), SENTINEL_KEY)

    def write_note(self, note: str) -> None:
        with self._errors():
            self._state.put(self._live(), SENTINEL_KEY, note)

    def newest_events(self, limit: int) -> Sequence[SentinelEvent]:
        return self._query("newest", limit=limit)

    def handed_out(self) -> int | None:
        [[last]] = self._query("handed_out")
        return None if last is None else int(last)

    def events_with(self, ids: Sequence[int]) -> Sequence[SentinelEvent]:
        return self._query("with_ids", ids=ids)

    def highest(self) -> int:
        [[highest]] = self._query("highest")
        return int(highest)

    def increment(self) -> int:
        """Return 1 under hi/lo allocation, where the ids between two steps are used too."""
        found = self._allocation()
        return found.increment if found.by_inserting_transaction else 1

    def newest_gaps(self, up_to: int, limit: int) -> Sequence[IdRange]:
        return [
            (first, last) for first, last in self._query("newest_gaps", up_to=up_to, limit=limit)
        ]

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        """Read a page. After a full one, request at most twice as many rows as it held.

        Rows that exceed the page's bytes are discarded, and would otherwise be fetched repeatedly.
        """
        if self._full_page:
            limits = replace(limits, max_rows=min(limits.max_rows, 2 * self._full_page))
        query = self._queries.by_id(above, missing, limits.max_rows + 1)
        rows, more = self._rows(query, limits)
        self._full_page = len(rows) if more else 0
        return rows, more

    def has_rows(self, above: int, missing: IdRanges) -> bool:
        """Implement `ProbesRows`."""
        return self._probe is None or self._probe.finds(above + 1, missing.ranges)

    def read_entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        return self._rows(self._queries.entity(persistence_id, first, last), limits)

    def recent(self, up_to: int, left_out: IdRanges, limit: int) -> Sequence[RowKey]:
        found = self._query("recent", up_to=up_to, limit=limit)
        return [RowKey(pid, seq) for id_, pid, seq in reversed(found) if id_ not in left_out]

    def make_durable(self) -> str | None:
        with self._errors():
            return self._durability.log(self._durability.wait_for_current(self._live()))

    def take_fence(self) -> SequenceHorizon | None:
        """Return None if ids are reserved in advance: then locks do not show their holders."""
        if not self._allocation().by_inserting_transaction:
            return None
        return SequenceHorizon(self._live(), self._sequence)

    def close(self) -> None:
        super().close()
        self._conn = None

    def _rows(self, query: Query, limits: PageLimits) -> tuple[Sequence[JournalRow], bool]:
        conn = self._live()
        if self._watch is None:
            raise not_connected(self.display_name)
        with self._errors():
            return self._watch.guarded(lambda: read_rows(conn, self._queries, limits, query))

    def _allocation(self) -> Allocation:
        with self._errors():
            return allocation(self._live(), self._table, self._sequence)

    def _query(self, name: str, **params: object) -> list[TupleRow]:
        table = self._table
        statement = compose(
            _FILE,
            name,
            table=with_parameters(read_source(table)),
            ordering=sql.Identifier(table.ordering_column),
        )
        with self._errors():
            return (
                self._live()
                .execute(statement.encode(), {**params, "sequence": self._sequence})
                .fetchall()
            )

    def _live(self) -> Connection[TupleRow]:
        if self._conn is None or self._conn.closed:
            raise not_connected(self.display_name)
        return self._conn
