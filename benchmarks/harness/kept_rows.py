"""What many kept rows cost the database: its log for each event, and bridge's tables."""

import time
from typing import Any, NamedTuple

from benchmarks.harness.backlog import measure_drain
from benchmarks.harness.latency import Commit, timed_commits
from benchmarks.harness.outbox import open_cursor
from benchmarks.harness.trial import Trial

__all__ = ["KeptRows", "measure_kept_rows"]

_EVENTS, _EVENTS_PER_S = 500, 50
_QUIET_S, _QUIET_BYTES = 11.0, 100_000
"""The relay writes its queue within that time, and a round starts, which may write more."""


class _Queries(NamedTuple):
    settle: tuple[str, ...]
    log_bytes: str
    table_bytes: str


_POSTGRES = _Queries(
    ("VACUUM ANALYZE", "CHECKPOINT"),
    "SELECT pg_current_wal_lsn() - '0/0'",
    "SELECT sum(pg_total_relation_size(oid)) FROM pg_class "
    "WHERE relkind = 'r' AND starts_with(relname, 'bridge_')",
)
_MARIADB = _Queries(
    ("ANALYZE TABLE bridge_before, bridge_queue",),
    "SELECT SUM(variable_value) FROM information_schema.global_status "
    "WHERE variable_name IN ('Innodb_lsn_current', 'Binlog_bytes_written')",
    "SELECT SUM(data_length + index_length) FROM information_schema.tables "
    "WHERE table_schema = DATABASE() AND table_name LIKE 'bridge%'",
)


class KeptRows(NamedTuple):
    """Sizes in bytes.

    Attributes:
        log_per_event: WAL, or redo and binary log, for single events that follow a checkpoint.
        tables_per_row: bridge's tables with their indexes, after a backlog.
    """

    log_per_event: float
    tables_per_row: float


def measure_kept_rows(trial: Trial, rows: int) -> KeptRows:
    """Publish a backlog whose rows stay in the table, and then single events."""
    measure_drain(trial, rows)
    queries = _POSTGRES if trial.url.startswith("postgresql") else _MARIADB
    first = trial.first_row + rows
    commits = [Commit(n / _EVENTS_PER_S, range(first + n, first + n + 1)) for n in range(_EVENTS)]
    with open_cursor(trial.url) as cursor:
        before = 0.0
        while (logged := _value(cursor, queries.log_bytes)) - before > _QUIET_BYTES:
            before = logged
            time.sleep(_QUIET_S)
        for statement in queries.settle:
            cursor.execute(statement)
        size, before = _value(cursor, queries.table_bytes), _value(cursor, queries.log_bytes)
        timed_commits(trial, commits, 0)
        time.sleep(_QUIET_S)
        return KeptRows((_value(cursor, queries.log_bytes) - before) / _EVENTS, size / rows)


def _value(cursor: Any, query: str) -> float:
    cursor.execute(query)
    return float(cursor.fetchone()[0])
