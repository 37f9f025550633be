"""Detect standbys that wait for the journal's slot to advance, and help the slot past them.

A standby starts its copy of a failover slot at its own newest transaction. The copy is usable once
the slot's `catalog_xmin` and `restart_lsn` have passed that point. Both move only when the slot is
confirmed past a record of the running transactions, which the server writes every 15 s.
"""

import secrets
import time
from contextlib import closing, suppress
from typing import Any

from psycopg import Connection, sql

from bridge.errors import BridgeError
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.db.statements import compose, load

__all__ = ["StandbyWait", "log_running_transactions"]

LIMIT_S = 120.0
"""How long a standby's wait is urgent. A long transaction can hold the slot back for hours."""

_NEW_S = 30.0
"""How long a new standby is assumed to wait. It reports only every 10 s, and a former primary's
old slots can hide its copy. If the role cannot see a connection's age, it counts from now.
"""

_FILE = "standbys"
_FAILOVER_SLOTS = 170_000


class StandbyWait:
    """Remembers since when each connection of a standby has been waiting.

    Attributes:
        is_urgent: the result of the last `check`.
    """

    def __init__(self) -> None:
        self._began: dict[int, float] = {}
        self._since: dict[int, float] = {}
        self.is_urgent = False

    def check(self, conn: Connection[Any], slot: str) -> bool:
        """Return whether a standby may be waiting, and began to within `LIMIT_S`."""
        if conn.info.server_version < _FAILOVER_SLOTS:
            return False
        senders = conn.execute(load(_FILE)["waiting"], [slot]).fetchall()
        now = time.monotonic()
        self._began = began = {
            pid: self._began.get(pid, now - (age_s or 0.0)) for pid, _, age_s in senders
        }
        waiting = {pid: now for pid, waits, _ in senders if waits or now < began[pid] + _NEW_S}
        self._since = waiting | {pid: at for pid, at in self._since.items() if pid in began}
        self.is_urgent = any(now < self._since[pid] + LIMIT_S for pid in waiting)
        return self.is_urgent


def log_running_transactions(url: str, label: str) -> None:
    """Make the server write a record of the running transactions, if it has a slot to spare."""
    slot = sql.Identifier(f"bridge_{secrets.token_hex(12)}")
    # The record is written before the server waits for those transactions, which may time out.
    with (
        suppress(BridgeError),
        closing(connect(url, label, replication=True)) as walsender,
        database_errors("creating a temporary replication slot"),
    ):
        walsender.execute(load(_FILE)["limit_wait"])
        walsender.execute(compose(_FILE, "log_running_transactions", slot=slot))
