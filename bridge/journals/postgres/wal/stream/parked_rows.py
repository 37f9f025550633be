"""Keep the named columns for the copies of parked events, and make events of them again.

A copy goes through the same decoder as a row of the WAL, so a replay obeys the present `columns`
and follows a renamed column. Each query has its own connection: the reader may be prefetching.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager

from psycopg import sql

from bridge.core.model.rows import JournalRow, Original, original_of
from bridge.journals.log.parked_rows import (
    BACKFILL_BYTES,
    as_bytes,
    as_string,
    event_ids,
    remapped,
    unfit,
)
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.read_queries import ReadQueries
from bridge.journals.postgres.db.statements import compose
from bridge.journals.postgres.db.table_expressions import event_columns
from bridge.journals.postgres.wal.slot import WalDatabase, read_columns
from bridge.journals.postgres.wal.stream.conversion import UnfitRowsError, WalRowConverter
from bridge.journals.postgres.wal.stream.decoding import Decoder, WholeRow
from bridge.journals.postgres.wal.stream.pgoutput import RelationMessage
from bridge.journals.postgres.wal.stream.rows import WalRow

__all__ = ["WalOriginals", "logged_originals"]

_FILE = "parked_rows"
_FORMAT = "postgresql-1"
"""The version of an `Original`. A copy with another one is replayed as it was mapped."""


def logged_originals(
    decoder: Decoder, found: Sequence[WalRow], events: Sequence[JournalRow]
) -> Mapping[int, Original]:
    """Return the originals of some numbered events of a page, whose rows are `found`."""
    by_sort_key: dict[object, WalRow] = {row.sort_key: row for row in found}
    rows = {event.sequence_nr: decoder.whole(by_sort_key[event.place[:2]]) for event in events}
    return {number: _encoded(row) for number, row in rows.items() if row is not None}


class WalOriginals:
    """The queries for the originals of one journal; any thread may use it."""

    def __init__(self, url: str, label: str, database: WalDatabase, limits: PageLimits) -> None:
        self._url = url
        self._label = label
        self._slot = database.slot
        self._table = database.table
        self._limits = limits

    def of_backfill(self, events: Sequence[JournalRow]) -> Mapping[int, Original]:
        """Return the originals of those events of the backfill whose rows are still there."""
        table = self._table
        with self._connection() as database:
            return {
                number: _encoded(row)
                for schema, name in table.members or [(table.schema, table.table)]
                for number, row in self._listed_rows(database, schema, name, events)
            }

    def remap(self, copies: Sequence[JournalRow]) -> Sequence[JournalRow]:
        """Return an event for each copy, by the present `columns` if the copy has its original."""
        originals = (_decoded(original_of(copy)) for copy in copies)
        rows = {at: row for at, row in enumerate(originals) if row is not None}
        if not rows:
            return copies
        events, table, limits = list(copies), self._table, self._limits
        with self._connection() as database:
            decoder = Decoder(database, limits.event)
            queries = ReadQueries(table, limits).on(database.conn)
            converter = WalRowConverter(database, queries, limits)
            for at, row in rows.items():
                events[at] = _remapped(copies[at], converter, decoder.pick((0, at), row))
        return events

    def _listed_rows(
        self, database: WalDatabase, schema: str, name: str, events: Sequence[JournalRow]
    ) -> Iterator[tuple[int, WholeRow]]:
        table = sql.Identifier(schema, name)
        described = compose(_FILE, "columns", table_text=sql.Literal(table.as_string(None)))
        if not (found := database.conn.execute(described.encode()).fetchall()):
            return
        columns = tuple((logged, type_oid) for _, _, logged, type_oid in found)
        relation = RelationMessage(found[0][0], columns, schema.encode(), name.encode())
        quoted = [sql.Identifier(column) for _, column, _, _ in found]
        named = read_columns(self._table)
        omitted = {at for at, (_, column, _, _) in enumerate(found) if column not in named}
        mapped = event_columns(self._table, "raw")
        statement = database.fill(
            _FILE,
            "listed_rows",
            printed=sql.SQL(", ").join(
                sql.SQL("NULL" if at in omitted else compose(_FILE, "printed", column=column))
                for at, column in enumerate(quoted)
            ),
            columns=sql.SQL(", ").join(quoted),
            schema=sql.Literal(schema),
            member=sql.Literal(name),
            table=table,
            event_key=sql.SQL(mapped["event_key"]),
            wanted=self._has_id_of(sql.SQL(mapped["event_id"]), events),
            numbers=sql.Literal([event.sequence_nr for event in events]),
            max_bytes=sql.Literal(BACKFILL_BYTES),
        )
        times = {event.sequence_nr: event.timestamp_ms for event in events}
        for number, values in database.conn.execute(statement.encode(), binary=True):
            yield number, WholeRow(relation, values, times[number], omitted)

    def _has_id_of(self, event_id: sql.SQL, events: Sequence[JournalRow]) -> sql.Composable:
        """Return a cheap condition that holds for the events' rows."""
        if not (ids := event_ids(self._table.layout, events)):
            return sql.SQL("true")
        return sql.SQL("{} = ANY ({}::text[])").format(event_id, sql.Literal(ids))

    @contextmanager
    def _connection(self) -> Iterator[WalDatabase]:
        with (
            database_errors(f"mapping parked rows of journal {self._table.display_name}"),
            closing(connect(self._url, f"{self._label} parked", unfiltered=True)) as conn,
        ):
            yield WalDatabase(conn, self._table, self._slot)


def _remapped(copy: JournalRow, converter: WalRowConverter, row: WalRow) -> JournalRow:
    try:
        events, _ = converter.rows([row], copy.sequence_nr)
    except UnfitRowsError as e:
        return unfit(copy, e.problem)
    return remapped(copy, events)


def _encoded(row: WholeRow) -> Original:
    values = [None if value is None else as_string(value) for value in row.values]
    original = {"format": _FORMAT, "committed_ms": row.committed_ms, "values": values}
    if (relation := row.relation) is None:
        return original
    return original | {
        "oid": relation.oid,
        "schema": as_string(relation.schema),
        "table": as_string(relation.name),
        "columns": [[as_string(name), type_oid] for name, type_oid in relation.columns],
        "omitted": sorted(row.omitted),
    }


def _decoded(original: Original | None) -> WholeRow | None:
    if original is None or original.get("format") != _FORMAT:
        return None
    relation = None
    if "oid" in original:
        columns = tuple((as_bytes(name), type_oid) for name, type_oid in original["columns"])
        names = as_bytes(original["schema"]), as_bytes(original["table"])
        relation = RelationMessage(original["oid"], columns, *names)
    values = [None if value is None else as_bytes(value) for value in original["values"]]
    return WholeRow(relation, values, original["committed_ms"], original.get("omitted", ()))
