"""The health queries of a journal with the `wal` ordering."""

import time
from collections.abc import Sequence

from bridge.core.model.positions import Position, WalPosition
from bridge.drivers.renewable_url import current_url
from bridge.journals.ports.health import Lag, RetainedLog, StandbySlot
from bridge.journals.postgres.polling.health import PostgresHealth
from bridge.journals.postgres.wal.publication.table_watch import tables_of
from bridge.journals.postgres.wal.retention.standby_copies import (
    copies_on_hosts,
    followers_of,
    host_urls,
    verdicts,
)
from bridge.journals.postgres.wal.slot import damage, remedy, require_slot
from bridge.journals.postgres.wal.stream.backlog import pending_rows

__all__ = ["PostgresWalHealth"]

COUNT_S = 5.0
"""Time limit for counting lag: the WAL to decode may be that of a whole busy server."""


class PostgresWalHealth(PostgresHealth):
    """A `JournalHealth` that measures lag and retention from the replication slot."""

    def lag(self, position: Position | None, limit: int) -> Lag:
        found = [] if isinstance(position, WalPosition) else [super().lag(position, limit)]
        stopped = False
        deadline = time.monotonic() + COUNT_S
        for rows in pending_rows(self._url, "bridge status", self._table, position):
            events = [row for row in rows if not row.is_backfill]
            known = [row.timestamp_ms for row in events if row.timestamp_ms is not None]
            found.append(
                Lag(len(events), False, min(known, default=None), max(known, default=None))
            )
            if sum(lag.rows for lag in found) >= limit or time.monotonic() > deadline:
                stopped = True
                break
        times = [ms for lag in found for ms in (lag.oldest_ms, lag.newest_ms) if ms is not None]
        rows_found = min(limit, sum(lag.rows for lag in found))
        return Lag(rows_found, stopped, min(times, default=None), max(times, default=None))

    def kept_log(self) -> RetainedLog | None:
        with self._session() as conn:
            database, slot = require_slot(conn, self._table)
            now = database.slot_status()
            hint = remedy(now, now.lost and tables_of(database).unlogged)
        return RetainedLog(now.retained or 0, now.left, damage(slot, now), hint)

    def standby_slots(self) -> Sequence[StandbySlot]:
        with self._session() as conn:
            database, _ = require_slot(conn, self._table)
            followers = followers_of(conn, database.slot)
            others = host_urls(current_url(self._url))
            others.pop(f"{conn.info.host}:{conn.info.port}", None)
        copies = copies_on_hosts(others, database.slot)  # may take long, so outside a transaction
        with self._session():
            confirmed = database.slot_status().confirmed or 0
        return list(verdicts(followers, copies, confirmed))
