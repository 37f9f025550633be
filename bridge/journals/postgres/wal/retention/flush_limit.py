"""Keep a WAL sender of bridge from counting as a synchronous standby.

`synchronous_standby_names` may match any replication client, and a sender then counts as a standby
while its client reports a flush position. A commit would return although no standby has it
(decision 133).
"""

import re
from typing import Any, Final

from psycopg import Connection

from bridge.journals.postgres.db.statements import load

__all__ = ["FlushLimit"]

_MAY_MATCH: Final = re.compile(r'\*|"bridge ', re.IGNORECASE)
"""The names of bridge's connections begin with that word, and need quotes."""


class FlushLimit:
    """Finds the flush position that a sender may be given.

    The setting can change before the position arrives. So no commit at or before it may still wait
    for a standby. A waiting commit holds the lock on its transaction id, which any role can see.
    """

    def __init__(self) -> None:
        self._wanted = self._settled = 0
        self._open: set[str] = set()  # when `_wanted` was flushed already

    def allowed(self, conn: Connection[Any], wanted: int) -> int | None:
        """Return an LSN up to `wanted`, a flushed one; None if the setting may match a sender."""
        [(names,)] = conn.execute("SELECT pg_catalog.current_setting('synchronous_standby_names')")
        if _MAY_MATCH.search(names):
            return None
        if not names:  # no commit waits
            return wanted
        now = {xid for (xid,) in conn.execute(load("senders")["open_transactions"].encode())}
        if self._open.isdisjoint(now):
            self._settled = self._wanted if now else wanted
            self._wanted, self._open = wanted, now
        return min(wanted, self._settled)
