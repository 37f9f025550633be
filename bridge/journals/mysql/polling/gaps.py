"""The MySQL and MariaDB queries for the `gaps` ordering."""

import json
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from bridge.core.model.columns import Rows
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.id_ranges import IdRange, IdRanges
from bridge.core.model.positions import BackfillPosition, GapsPosition
from bridge.core.model.rows import JournalRow, Page, RowKey
from bridge.drivers.failures import not_connected
from bridge.errors import BridgeError
from bridge.journals.log.numbering import with_missing
from bridge.journals.mysql.db.backfill import MysqlBackfill
from bridge.journals.mysql.db.durability import SemiSyncBarrier, make_durable
from bridge.journals.mysql.db.id_holders import MysqlHorizon
from bridge.journals.mysql.db.open_transactions import TransactionList, can_list_transactions
from bridge.journals.mysql.db.purged_numbers import purged_numbers
from bridge.journals.mysql.db.row_fetcher import RowFetcher, reading_statements
from bridge.journals.mysql.db.session import MysqlSession, connect
from bridge.journals.mysql.db.state import MysqlState, read_state, require_primary
from bridge.journals.mysql.db.statements import MysqlStatements, load
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.polling.catalog_watch import OutboxWatch
from bridge.journals.mysql.polling.outbox import MysqlPurgedEvents
from bridge.journals.mysql.setup.inspect import require_fit
from bridge.journals.mysql.setup.older_rows import require_same_columns, reserved
from bridge.journals.mysql.setup.trigger_definitions import REPEATED, UNCOPIED
from bridge.journals.mysql.setup.unnumbered_events import warn_of_lost_rows
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.ports.journal import PageLimits
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.shared.restores.id_reuse import SENTINEL_KEY, SentinelEvent, require_same_event
from bridge.journals.shared.restores.witness import Witness
from bridge.journals.trigger.duplicate_filter import DuplicateFilter

__all__ = ["MAX_INLINE_GAPS", "MysqlDatabase"]

MAX_INLINE_GAPS = 100
"""Up to this many gaps are WHERE conditions; more are passed as a JSON table."""

_NEXT_ID = re.compile(r"\) ENGINE=.*? AUTO_INCREMENT=(\d+)")


@dataclass(frozen=True)
class _Open:
    """A connection and the objects that depend on it."""

    session: MysqlSession
    sql: MysqlStatements
    rows: RowFetcher
    backfill: MysqlBackfill
    transactions: TransactionList | None
    watch: OutboxWatch | None
    after_page: str


def _after_page(session: MysqlSession, sql: MysqlStatements, *, has_outbox: bool) -> str:
    def columns_of(file: str, name: str) -> str:
        return load(file, name).partition("SELECT ")[2]

    return sql.get(
        "read",
        "after_page",
        has_uncopied=columns_of("trigger", "has_uncopied") if has_outbox else "FALSE",
        gtids=columns_of("state", "gtids_mariadb") if session.is_mariadb else "NULL",
        role=columns_of("state", "role_mariadb" if session.is_mariadb else "role_mysql"),
    )


def _wanted(above: int, missing: IdRanges) -> str:
    ranges = [f"ordering BETWEEN {first} AND {last}" for first, last in missing.ranges]
    return " OR ".join([f"ordering > {above}", *ranges])


class MysqlDatabase:
    """A `GapsDatabase` on the primary."""

    def __init__(self, target: SqlTarget[MysqlTable], options: ReaderOptions) -> None:
        self._url = target.url
        self._table = table = target.table
        self.display_name = table.table
        self._limits = options.limits
        self._state = MysqlState(target.relay, table.table)
        self._witness = Witness(self._state, shard=options.shard.number)
        self._writes_checkpoint = options.writes_checkpoint and table.install == "outbox"
        waits = options.writes_checkpoint and target.standbys == "synchronous"
        self._replica = SemiSyncBarrier(target.relay, is_wanted=waits)
        self._open: _Open | None = None
        self._system = ""
        self._timeline: int | None = None
        self._last_row: SentinelEvent | None = None
        self._server: Sequence[Any] = ()  # from `_check_page` until `make_durable`

    def connect(self) -> None:
        session = connect(self._url, f"journal {self.display_name}")
        with session.closed_on_error():
            self._open = self._prepare(session)

    def _prepare(self, session: MysqlSession) -> _Open:
        require_primary(session)
        watch = OutboxWatch(session, self._table) if self._table.install else None
        if watch is None:
            require_fit(session, self._table)
        sql = reading_statements(session, self._table, self._limits)
        rows = RowFetcher(session, self._table.row_maker, sql)
        self._last_row, self._server = None, ()
        transactions = TransactionList(session) if can_list_transactions(session) else None
        backfill = MysqlBackfill(session, sql, rows)
        after_page = _after_page(session, sql, has_outbox=watch is not None)
        return _Open(session, sql, rows, backfill, transactions, watch, after_page)

    def backfill_beginning(self) -> BackfillPosition:
        """Return the first position of the backfill."""
        live = self._live()
        if self._writes_checkpoint:  # before the first cursor records the routing
            require_same_columns(live.session, self._table)
        warn_of_lost_rows(live.session, self._table)
        return live.backfill.beginning()

    def read_backfill(self, position: BackfillPosition) -> Page:
        """Return a durable page of the backfill, and count the listed rows that it lacks."""
        live = self._live()
        require_same_columns(live.session, self._table)
        rows, more = live.backfill.read(position, self._limits)
        self._watch(has_rows=True)
        log = self.make_durable() if rows else None
        end = position.after_row(rows[-1].place) if more else GapsPosition(0)
        page = Page(rows, position, end, drained=False, log=log)
        highest = reserved(read_state(live.session, "", self._table.table))
        count_listed = partial(live.backfill.count_listed, self._table)
        return with_missing(page, count_listed, highest) if highest else page

    def establish(self, cursor: Cursor | None) -> JournalIdentity:
        live = self._live()
        identity = self._witness.establish(live.session, cursor.identity if cursor else None)
        self._system, self._timeline = identity.system, identity.timeline
        if self._writes_checkpoint:
            self._state.register(live.session, identity.system, cursor)
        return identity

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        identity = self._witness.renew(self._live().session, committed)
        self.make_durable()
        return identity

    def note(self) -> str | None:
        return self._state.get(self._live().session, SENTINEL_KEY)

    def write_note(self, note: str) -> None:
        require_primary(self._live().session, self._timeline)  # `read_only` spares administrators
        self._state.put(self._live().session, SENTINEL_KEY, note)

    def newest_events(self, limit: int) -> Sequence[SentinelEvent]:
        return self._query("newest", limit=limit)

    def handed_out(self) -> int | None:
        """Return None: AUTO_INCREMENT may go down when the server restarts."""
        return None

    def events_with(self, ids: Sequence[int]) -> Sequence[SentinelEvent]:
        return self._query("with_ids", ids=json.dumps(ids))

    def highest(self) -> int:
        live = self._live()
        require_primary(live.session, self._timeline)
        definition = live.session.rows(live.sql.get("read", "definition"))[0][1]
        found = _NEXT_ID.search(definition)
        handed_out = int(found[1]) - 1 if found else 0
        return max(handed_out, int(live.session.value(live.sql.get("read", "highest_row"))))

    def increment(self) -> int:
        return int(self._live().session.value("SELECT @@GLOBAL.auto_increment_increment"))

    def newest_gaps(self, up_to: int, limit: int) -> Sequence[IdRange]:
        found = self._query("newest_gaps", up_to=up_to, limit=limit)
        return [(int(first), int(last)) for first, last in found]

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        live = self._live()
        params: dict[str, object] = {}
        if len(missing.ranges) > MAX_INLINE_GAPS:
            params = {"above": above, "ranges": json.dumps(missing.ranges)}
            statement = live.sql.get("read", "page_of_many")
        else:
            statement = live.sql.get("read", "page", wanted=_wanted(above, missing))
        rows, more = live.rows.page(statement, params, limits)
        if rows:
            self._check_page(rows[-1])
        else:
            self._watch(has_rows=False)
        return rows, more

    def has_rows(self, above: int, missing: IdRanges) -> bool:
        """Implement `ProbesRows`."""
        live = self._live()
        if len(missing.ranges) > MAX_INLINE_GAPS:
            return True
        self._watch(has_rows=False)
        if not missing:  # this costs the server a quarter less
            return int(live.session.value(live.sql.get("read", "highest_row"))) > above
        return bool(
            live.session.rows(live.sql.get("read", "probe", wanted=_wanted(above, missing)))
        )

    def read_entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        live = self._live()
        name = "entity" if self._table.install is None else "entity_outbox"
        if self._table.is_unnumbered:  # its table need not have an index on the id
            lacking = live.sql.for_entity("entity_lacks_copies", persistence_id, first, last)
            purged = purged_numbers(live.session) & IdRanges.between(first, last)
            name = name if purged or live.session.value(*lacking) else "entity"
        return live.rows.page(*live.sql.for_entity(name, persistence_id, first, last), limits)

    def recent(self, up_to: int, left_out: IdRanges, limit: int) -> Sequence[RowKey]:
        found = self._query("recent", up_to=up_to, limit=limit)
        self._last_row = found[0] if found else None
        return [
            RowKey(pid, nr)
            for id_, pid, nr in reversed(found)
            if id_ not in left_out and pid != REPEATED
        ]

    def make_durable(self) -> str | None:
        session = self._live().session
        gtids, commit_flushes, *role = self._server or (None, False)
        self._server = ()
        require_primary(session, self._timeline, role)
        make_durable(session, self._state.relay, by_commit=bool(commit_flushes))
        if not commit_flushes:  # else that commit has waited for the replica
            self._replica.wait(session)
        if gtids is None:  # MySQL may show a row before its GTID, so it is asked after the commit
            return self._state.log_position(session)
        return str(gtids) or None

    def duplicate_filter(self) -> DuplicateFilter | None:
        """Return a new filter for events that were purged before; valid for this connection."""
        if self._table.has_keys:  # the trigger finds repeats, and gives each copy a new number
            return None
        live = self._live()
        return DuplicateFilter(MysqlPurgedEvents(live.session, live.sql, self._table.layout))

    def without_repeats(self, page: Page) -> Page:
        """Replace the rows that stand for repeated rows by the keys of the earlier events."""
        if not (self._table.has_keys and REPEATED in Rows.of(page.rows).persistence_ids):
            return page
        ids = [row.place[0] for row in page.rows if row.persistence_id == REPEATED]
        found = self._query("repeated", ids=json.dumps(ids))
        keys = {id_: RowKey(pid, number) for id_, pid, number in found}
        rows = [row for row in page.rows if row.place[0] not in keys]
        return replace(page, rows=rows, repeated=[*page.repeated, *keys.values()])

    def take_fence(self) -> MysqlHorizon | None:
        live = self._live()
        require_primary(live.session, self._timeline)  # a replica does not see who holds an id
        return MysqlHorizon(live.session, live.transactions) if live.transactions else None

    def interrupt(self) -> None:
        live = self._open
        if live is not None:
            with suppress(BridgeError):
                live.session.interrupt()

    def close(self) -> None:
        if self._open is not None:
            self._open.session.close()
            self._open = None

    def _watch(self, *, has_rows: bool) -> None:
        if watch := self._live().watch:
            watch.check(self._system, has_rows=has_rows)

    def _check_page(self, row: JournalRow) -> None:
        """Raise if the trigger has missed rows, or the ids have restarted since the last page."""
        live, earlier = self._live(), self._last_row
        params = {"id": earlier[0] if earlier else 0, "uncopied": UNCOPIED}
        [(pid, number, uncopied, *server)] = live.session.rows(live.after_page, params)
        if live.watch:
            live.watch.check(self._system, has_rows=True, uncopied=bool(uncopied))
        if earlier and pid is not None:
            require_same_event(self.display_name, earlier, (earlier[0], pid, number))
        self._server = server
        self._last_row = (*row.place, *row[:2])

    def _query(self, name: str, **params: object) -> Sequence[tuple[Any, ...]]:
        live = self._live()
        return live.session.rows(live.sql.get("read", name), params)

    def _live(self) -> _Open:
        if self._open is None:
            raise not_connected(self.display_name)
        return self._open
