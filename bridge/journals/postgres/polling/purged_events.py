"""Query which events were purged from a PostgreSQL outbox."""

from collections.abc import Collection, Mapping

from psycopg import Connection
from psycopg.rows import TupleRow

from bridge.journals.postgres.db.statements import compose, parameter_safe
from bridge.journals.postgres.db.table import PURGED_TABLE

__all__ = ["PostgresPurgedEvents"]


class PostgresPurgedEvents:
    """Implements :class:`bridge.journals.shared.duplicate_filter.PurgedEvents`."""

    def __init__(self, conn: Connection[TupleRow], schema: str) -> None:
        self._conn = conn
        purged = parameter_safe(schema, PURGED_TABLE)
        self._up_to = compose("read", "purged_up_to", purged=purged)
        self._among = compose("read", "purged_before", purged=purged)

    def up_to(self, persistence_ids: Collection[str]) -> Mapping[str, int]:
        return dict(self._conn.execute(self._up_to, {"pids": list(persistence_ids)}).fetchall())

    def among(self, events: Collection[tuple[str, int]]) -> Collection[tuple[str, int]]:
        pids, numbers = zip(*events, strict=True)
        params = {"pids": list(pids), "numbers": list(numbers)}
        return [(pid, number) for pid, number in self._conn.execute(self._among, params)]
