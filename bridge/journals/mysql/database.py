"""A MySQL or MariaDB journal as the `gaps` ordering sees it."""

import json
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from bridge.core.cursor import Cursor, JournalIdentity
from bridge.core.id_ranges import IdRange, IdRanges
from bridge.core.positions import HistoryPosition
from bridge.core.rows import JournalRow, RowKey
from bridge.drivers.failures import not_connected
from bridge.errors import BridgeError, SetupError
from bridge.journals.base import PageLimits
from bridge.journals.mysql.barrier import make_durable
from bridge.journals.mysql.claims import ClaimKeeper
from bridge.journals.mysql.fence import Fence
from bridge.journals.mysql.history import History
from bridge.journals.mysql.identity import IdentityKeeper, read_state, write_state
from bridge.journals.mysql.inspect import inspect
from bridge.journals.mysql.purged import MysqlPurgedEvents
from bridge.journals.mysql.rows import RowReader
from bridge.journals.mysql.server import exact_collation
from bridge.journals.mysql.session import Session, connect
from bridge.journals.mysql.statements import Statements
from bridge.journals.mysql.table import MysqlTable
from bridge.journals.mysql.transactions import TransactionList, may_look
from bridge.journals.numbering import NOTE_KEY, NotedEvent
from bridge.journals.repetitions import Repetitions
from bridge.journals.witness import new_token

__all__ = ["WRITTEN_OUT", "MysqlDatabase"]

WRITTEN_OUT = 100
"""Ranges of missing ids that are conditions of the statement; more are a table in it."""

_NEXT_ID = re.compile(r"\) ENGINE=.*? AUTO_INCREMENT=(\d+)")


@dataclass(frozen=True)
class _Open:
    """A connection and what belongs to it."""

    session: Session
    sql: Statements
    rows: RowReader
    history: History
    transactions: TransactionList | None


class MysqlDatabase:
    """See :class:`bridge.journals.gaps.database.GapsDatabase`.

    Args:
        relay: (app, journal) of the configuration.
        url: address of the primary, with its database.
        limits: bounds of a page; they decide which payloads are fetched alone.
        token: makes witnesses; only tests give another one.
        shard: whose witness is kept.
        claims: see `bridge.journals.opening.open_journal`.
    """

    def __init__(
        self,
        relay: tuple[str, str],
        url: str,
        table: MysqlTable,
        limits: PageLimits,
        token: Callable[[], str] = new_token,
        shard: int = 0,
        claims: bool = True,
    ) -> None:
        self.shown = table.table
        self._relay = relay
        self._url = url
        self._table = table
        self._inline_bytes = max(1024, 4 * limits.max_bytes // limits.max_rows)
        self._identity = IdentityKeeper(relay, table.table, token, shard)
        claims = claims and table.install == "outbox"
        self._claims = ClaimKeeper(relay, table.table, token) if claims else None
        self._open: _Open | None = None

    def connect(self) -> None:
        """See the protocol."""
        session = connect(self._url, f"journal {self.shown}")
        try:
            self._open = self._prepare(session)
        except BaseException:
            session.close()
            raise

    def _prepare(self, session: Session) -> _Open:
        errors = inspect(session, self._table).errors
        if errors:
            raise SetupError(
                "; ".join(e.what for e in errors), errors[0].hint, code="journal-unfit"
            )
        sql = Statements(self._table, exact_collation(session), self._inline_bytes)
        payloads = [sql.get("read", "payload")]
        if self._table.install is not None:
            payloads.append(sql.get("read", "payload_history"))
        rows = RowReader(session, self._table.row_maker, payloads, self.shown)
        transactions = TransactionList(session) if may_look(session) else None
        return _Open(session, sql, rows, History(session, sql, rows), transactions)

    def history_beginning(self) -> HistoryPosition:
        """Where the rows from before the installation begin."""
        return self._live().history.beginning()

    def read_history(
        self, position: HistoryPosition, limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        """Rows from before the installation behind `position`, and whether there are more."""
        return self._live().history.read(position, limits)

    def establish(self, cursor: Cursor | None) -> JournalIdentity:
        """See the protocol."""
        live = self._live()
        identity = self._identity.establish(live.session, cursor.identity if cursor else None)
        if self._claims is not None:
            self._claims.enter(live.session, identity.system, cursor)
        return identity

    def renew_witness(self, committed: JournalIdentity) -> JournalIdentity:
        """See the protocol."""
        identity = self._identity.renew(self._live().session, committed)
        self.make_durable()
        return identity

    def note(self) -> str | None:
        """See the protocol."""
        return read_state(self._live().session, *self._relay).get(NOTE_KEY)

    def write_note(self, note: str) -> None:
        """See the protocol."""
        write_state(self._live().session, self._relay, {NOTE_KEY: note})

    def newest_events(self, limit: int) -> Sequence[NotedEvent]:
        """See the protocol."""
        live = self._live()
        return live.session.rows(live.sql.get("read", "newest"), {"limit": limit})

    def handed_out(self) -> int | None:
        """See the protocol; it may go down with a restart of the server."""
        return None

    def events_with(self, ids: Sequence[int]) -> Sequence[NotedEvent]:
        """See the protocol."""
        live = self._live()
        return live.session.rows(live.sql.get("read", "with_ids"), {"ids": json.dumps(ids)})

    def highest(self) -> int:
        """See the protocol."""
        live = self._live()
        definition = live.session.rows(live.sql.get("read", "definition"))[0][1]
        found = _NEXT_ID.search(definition)
        handed_out = int(found[1]) - 1 if found else 0
        return max(handed_out, int(live.session.value(live.sql.get("read", "highest_row"))))

    def increment(self) -> int:
        """See the protocol."""
        return int(self._live().session.value("SELECT @@GLOBAL.auto_increment_increment"))

    def newest_gaps(self, up_to: int, limit: int) -> Sequence[IdRange]:
        """See the protocol."""
        live = self._live()
        params = {"up_to": up_to, "limit": limit}
        found = live.session.rows(live.sql.get("read", "newest_gaps"), params)
        return [(int(first), int(last)) for first, last in found]

    def read(
        self, above: int, missing: IdRanges, limits: PageLimits
    ) -> tuple[list[JournalRow], bool]:
        """See the protocol."""
        live = self._live()
        if len(missing.ranges) > WRITTEN_OUT:
            params = {"above": above, "ranges": json.dumps(missing.ranges)}
            return live.rows.page(live.sql.get("read", "page_of_many"), params, limits)
        ranges = [f"ordering BETWEEN {first} AND {last}" for first, last in missing.ranges]
        wanted = " OR ".join([f"ordering > {above}", *ranges])
        return live.rows.page(live.sql.get("read", "page", wanted=wanted), {}, limits)

    def read_entity(
        self, persistence_id: str, first: int, last: int, limits: PageLimits
    ) -> tuple[Sequence[JournalRow], bool]:
        """See the protocol."""
        live = self._live()
        statement = "entity" if self._table.install is None else "entity_outbox"
        params = {"pid": persistence_id, "first": first, "last": last}
        return live.rows.page(live.sql.get("read", statement), params, limits)

    def recent(self, up_to: int, left_out: IdRanges, limit: int) -> Sequence[RowKey]:
        """See the protocol."""
        live = self._live()
        params = {"up_to": up_to, "limit": limit}
        found = live.session.rows(live.sql.get("read", "recent"), params)
        return [RowKey(pid, nr) for id_, pid, nr in reversed(found) if id_ not in left_out]

    def make_durable(self) -> None:
        """See the protocol."""
        make_durable(self._live().session, self._relay)

    def repetitions(self) -> Repetitions:
        """Finds events that were purged before; it is made anew with each connection."""
        live = self._live()
        return Repetitions(MysqlPurgedEvents(live.session, live.sql))

    def take_fence(self) -> Fence | None:
        """See the protocol."""
        live = self._live()
        return Fence(live.session, live.transactions) if live.transactions else None

    def interrupt(self) -> None:
        """See the protocol."""
        live = self._open
        if live is not None:
            with suppress(BridgeError):
                live.session.interrupt()

    def close(self) -> None:
        """See the protocol."""
        if self._open is not None:
            self._open.session.close()
            self._open = None

    def _live(self) -> _Open:
        if self._open is None:
            raise not_connected(self.shown)
        return self._open
