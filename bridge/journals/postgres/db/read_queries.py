"""The SELECT statements for one journal table, with the parameters for a position."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Any

from psycopg import Connection, sql

from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.limits import STAND_IN_PREFIX
from bridge.core.model.pg_snapshot import PgSnapshot
from bridge.core.model.positions import BackfillPosition, SortKey, WindowPosition
from bridge.journals.ports.journal import PageLimits
from bridge.journals.postgres.db.column_sizes import ContentColumns
from bridge.journals.postgres.db.encoding import client_codec, decoding
from bridge.journals.postgres.db.statements import compose, load, parameter_safe
from bridge.journals.postgres.db.table import BEFORE_TABLE, PURGED_TABLE, JournalTable
from bridge.journals.postgres.db.table_expressions import (
    journal_source,
    read_source,
    sent_source,
    stored_source,
    with_parameters,
)
from bridge.journals.shared.rows.mapper import RowMaker, RowMapper
from bridge.journals.shared.rows.raw import CONTENT_TYPE, RawRow, key_of

__all__ = ["INFINITE_BYTES", "Query", "ReadQueries", "backfill_condition", "sort_key_params"]

_FILE = "read"
INFINITE_BYTES = 2**31 - 1
"""An `inline_bytes` with which no payload is withheld."""

_ROUTINE_TRANSACTIONS = 1_000
"""A window that spans more transaction ids gets its own plan, which skips the older rows."""


@dataclass(frozen=True, slots=True)
class Query:
    """A statement without LIMIT and its parameters.

    Attributes:
        is_routine: it is frequent, and a plan that does not know the parameters suits it.
    """

    text: str
    params: dict[str, Any]
    is_routine: bool = False


class ReadQueries:
    """Builds the statements for one table.

    Args:
        limits: rows of several times their share of a page are withheld from it and fetched one by
            one, so that a page of unexpectedly large events cannot exhaust memory.
        all_is_backfill: treat every row as part of the backfill, whatever is installed.
        codec: see `client_codec`.

    Attributes:
        inline_bytes: rows up to this size come whole with a page.
        row_maker: converts the raw rows of these statements.
    """

    def __init__(
        self,
        table: JournalTable,
        limits: PageLimits,
        *,
        all_is_backfill: bool = False,
        codec: str | None = None,
    ) -> None:
        self._table = table
        self.limits = limits
        self._all_is_backfill = all_is_backfill
        self._codec = codec
        fitting = max(1024, 4 * limits.max_bytes // limits.max_rows)
        self.inline_bytes = min(fitting, limits.event.payload_bytes, limits.event.metadata_bytes)
        self._inline = {"inline_bytes": self.inline_bytes}
        self.row_maker: RowMaker = RowMapper(table.layout)
        if codec is not None:
            self.row_maker = decoding(self.row_maker, codec, text_payload=not table.layout.binary)
        self._content = ContentColumns(table.layout, as_bytes=codec is not None)
        self._selected = {"columns": self._content.raw_row, "content": self._content.join}
        self._journal = with_parameters(journal_source(table))
        txid = sql.Identifier(table.txid_column)
        self._names = {
            "table": with_parameters(read_source(table)),
            "txid": txid,
            "ordering": sql.Identifier(table.ordering_column),
            "in_window": sql.SQL(load(_FILE)["in_window"]).format(txid=txid),
        }
        self._window_texts: dict[tuple[str, bool], str] = {}

    def on(self, conn: Connection[Any]) -> ReadQueries:
        """Return the same statements for the encoding of this connection's database."""
        codec = client_codec(conn)
        if codec == self._codec:
            return self
        backfill = self._all_is_backfill
        return ReadQueries(self._table, self.limits, all_is_backfill=backfill, codec=codec)

    @property
    def has_backfill(self) -> bool:
        """Whether the journal can have rows from before the installation."""
        return self._table.install is not None or self._table.reader is not None

    @property
    def columns(self) -> sql.Composable:
        """The columns of a raw row without its sort key, for a statement with parameters."""
        return self._content.raw_row_without_join

    @property
    def is_backfill(self) -> sql.Composable:
        """The condition that the row aliased `journal` belongs to the backfill."""
        return sql.SQL("true") if self._all_is_backfill else backfill_condition(self._table)

    def page(self, position: WindowPosition | BackfillPosition) -> Query:
        """Select the remaining rows of the position's window or backfill."""
        if isinstance(position, WindowPosition):
            return self._window("window", position)
        order = "by_entity" if position.by_entity else "by_time"
        text = compose(
            _FILE,
            f"backfill_{order}",
            **self._selected,
            table=self._journal,
            is_backfill=self.is_backfill,
            keyset=self._keyset(f"backfill_{order}_keyset", position.after),
        )
        return Query(text, {**self._inline, **sort_key_params(position.after)})

    def window_keys(self, position: WindowPosition) -> Query:
        """Select the sort key and then the location of each remaining row of the window."""
        return self._window("window_keys", position)

    def window_rows(
        self, position: WindowPosition, last: SortKey, locations: Collection[str]
    ) -> Query:
        """Select the window's rows at these locations, from `position` up to the key `last`."""
        query = self._window("window_rows", position)
        array = '{"' + '","'.join(locations) + '"}'
        return Query(
            query.text, {**query.params, **sort_key_params(last, "last"), "locations": array}
        )

    def entity(self, persistence_id: str, first: int, last: int) -> Query:
        """Select an entity's events with sequence numbers from `first` to `last`."""
        params = {**self._inline, "pid": persistence_id, "first": first, "last": last}
        names = {**self._selected, "table": self._names["table"], "entity": _entity(persistence_id)}
        if self._table.install != "outbox":
            return Query(compose(_FILE, "entity", **names), params)
        names |= {
            "journal": self._journal,
            "is_backfill": self.is_backfill,
            "once": _once(self._table),
        }
        return Query(compose(_FILE, "entity_outbox", **names), params)

    def stored_rows(self, inline_bytes: int, *, marked: bool) -> Query:
        """Select the marked or unmarked rows of a table without sequence numbers, oldest first."""
        source = sent_source if marked else stored_source
        table = with_parameters(source(self._table, "xmin", "cmin"))
        text = compose(_FILE, "stored", **self._selected, table=table)
        return Query(text, {"inline_bytes": inline_bytes})

    def content(self, raw: RawRow) -> Iterator[Query]:
        """Yield queries for the `Content` of a large row, to be tried in this order.

        An update or a rewrite of the table moves the row, and then only its key finds it.
        """
        pid, number, location = *key_of(raw), raw[CONTENT_TYPE]
        params = {
            "pid": pid,
            "first": number,
            "last": number,
            "location": location if self._codec is None else location.decode(),
            "max_payload": self.limits.event.payload_bytes,
            "max_metadata": self.limits.event.metadata_bytes,
        }
        originals = [self._journal] if self._table.install == "outbox" else []
        for found in (sql.SQL(load(_FILE)["at_location"]), _entity(pid)):
            for table in (self._names["table"], *originals):
                yield Query(self._content.large_row(table, found), params)

    def by_id(self, above: int, missing: IdRanges, limit: int) -> Query:
        """Select up to `limit` rows above an id and as many in the missing ranges, in id order."""
        names = {**self._selected, **self._names, "limit": sql.Literal(limit)}
        text = compose(_FILE, "above_id", **names)
        if missing:
            text = f"({text})\nUNION ALL\n({compose(_FILE, 'among_ids', **names)})"
        firsts, lasts = zip(*missing.ranges, strict=True) if missing else ((), ())
        params = {**self._inline, "above": above, "firsts": list(firsts), "lasts": list(lasts)}
        return Query(f"{text}\nORDER BY id", params)

    def times_go_back(self) -> Query:
        """Select whether event times decrease within any entity of the backfill."""
        text = compose(_FILE, "times_go_back", table=self._journal, is_backfill=self.is_backfill)
        return Query(text, {})

    def recent(self, position: WindowPosition, limit: int) -> list[Query]:
        """Select the keys that were published last before `position`, newest first."""
        params = {**_snapshots(position), "limit": limit}
        queries = [Query(compose(_FILE, "recent", **self._names), params)]
        if position.after is not None:
            text = compose(_FILE, "window_resumed", **self._names)
            queries.insert(0, Query(text, {**params, **sort_key_params(position.after)}))
        return queries

    def _window(self, name: str, position: WindowPosition) -> Query:
        content, kind = self._content, (name, position.after is None)
        if kind not in self._window_texts:  # composed once, since every poll needs it
            self._window_texts[kind] = compose(
                _FILE,
                name,
                columns=content.raw_row,
                content=content.inlined_join if self._table.install == "outbox" else content.join,
                keyset=self._keyset("window_keyset", position.after),
                **self._names,
            )
        params = {**self._inline, **_snapshots(position), **sort_key_params(position.after)}
        span = (position.new or position.old).xmax - _lowest(position)
        is_routine = position.after is None and span <= _ROUTINE_TRANSACTIONS
        return Query(self._window_texts[kind], params, is_routine)

    def _keyset(self, name: str, after: SortKey | None) -> sql.Composable:
        if after is None:
            return sql.SQL("")
        return sql.SQL(load(_FILE)[name]).format(ordering=self._names["ordering"])


def backfill_condition(table: JournalTable) -> sql.Composable:
    """Return the condition that the row aliased `journal` is from before the installation."""
    if table.reader is not None:
        if table.layout.sequence_nr is None:  # its source has no other rows
            return sql.SQL("true")
        app, journal = table.reader
        return sql.SQL(load(_FILE)["is_backfill_wal"]).format(
            before=parameter_safe(table.home, BEFORE_TABLE),
            app=sql.Literal(app),
            journal=sql.Literal(journal),
        )
    return sql.SQL(load(_FILE)[f"is_backfill_{table.install}"]).format(
        outbox=parameter_safe(table.read_schema, table.read_table),
        txid=sql.Identifier(table.txid_column),
        once=_once(table),
    )


def _entity(persistence_id: str) -> sql.Composable:
    name = "of_stand_in" if persistence_id.startswith(STAND_IN_PREFIX) else "of_entity"
    return sql.SQL(load(_FILE)[name])


def _once(table: JournalTable) -> sql.Composable:
    """Return the condition that the outbox row aliased `copied` is its event's first copy."""
    if table.install != "outbox":
        return sql.SQL("")
    purged = parameter_safe(table.home, PURGED_TABLE)
    return sql.SQL(load(_FILE)["once_outbox"]).format(purged=purged)


def _snapshots(position: WindowPosition) -> dict[str, Any]:
    old, new = position.old, position.new or position.old
    return {
        "old": str(old),
        "old_xmax": str(old.xmax),
        "old_xip": _array(old),
        "lowest": str(_lowest(position)),
        "new": str(new),
        "new_xmax": str(new.xmax),
    }


def _lowest(position: WindowPosition) -> int:
    """Return the lowest id of the transactions that have ended in the window."""
    old, new = position.old, position.new or position.old
    return min(old.xip - new.xip, default=old.xmax)


def _array(snapshot: PgSnapshot) -> str:
    return "{" + ",".join(map(str, sorted(snapshot.xip))) + "}"


def sort_key_params(key: SortKey | None, name: str = "after") -> dict[str, Any]:
    """Return the parts of a sort key as numbered parameters."""
    return {f"{name}_{i}": part for i, part in enumerate(key or ())}
