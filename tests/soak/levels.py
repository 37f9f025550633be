"""Whether the recommended set-up levels off under steady load: ``python -m tests.soak.levels``.

Each run has its own database server, two relays, and a writer of 1,000 rows/s.
"""

import argparse
import json
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from tests.hostile.cleaned import CLEANED_BINLOG, CLEANED_WAL
from tests.hostile.relays import Relay
from tests.integration.cleaned_stage import open_stage
from tests.integration.stage import DEFAULTS, TAG, Stage
from tests.services import resolve_kafka, resolve_mysql, resolve_postgres
from tests.services.mysql import READABLE_LOG
from tests.soak.usage import usage_of
from tests.waiting import wait_until

__all__ = ["Level", "rises"]

_ROWS_PER_S, _ROWS_PER_COMMIT, _ENTITIES = 1_000, 20, 1_000
_SAMPLE_S = 5
_KEPT_S = (0, 300)
_SETTLING_S = 240
"""After the first rows are due. Autovacuum has run a few times by then."""

# A binary log expires by time, whoever needs it. So the relays must keep up with that.
_EXPIRING_LOG = {**READABLE_LOG, "binlog-expire-logs-seconds": "120", "max-binlog-size": "16M"}
_POSTGRES_SIZES = """SELECT pg_total_relation_size('outbox'),
  (SELECT sum(pg_total_relation_size(oid)) FROM pg_class
   WHERE relkind = 'r' AND starts_with(relname, 'bridge_')),
  (SELECT max(pg_current_wal_lsn() - restart_lsn) FROM pg_replication_slots)"""
_MARIADB_SIZES = """SELECT SUM(IF(name LIKE '%/outbox', file_size, 0)),
  SUM(IF(name LIKE '%/bridge%', file_size, 0)) FROM information_schema.innodb_sys_tablespaces"""


class Level(NamedTuple):
    """One sample. `memory_mb` is that of both relays."""

    rows: float
    table_mb: float
    bridge_tables_mb: float
    retained_log_mb: float
    memory_mb: float


_SLACK = Level(rows=10_000, table_mb=8, bridge_tables_mb=4, retained_log_mb=32, memory_mb=0)
_FACTOR = 1.1


def rises(samples: Sequence[Level]) -> list[str]:
    """Describe each figure whose peak is clearly higher in the second half of the samples."""
    compared = zip(Level._fields, *_peaks(samples), _SLACK, strict=True)
    return [
        f"{name} rose from {early:,.0f} to {late:,.0f}"
        for name, early, late, slack in compared
        if late > _FACTOR * early + slack
    ]


def _peaks(samples: Sequence[Level]) -> list[Level]:
    halves = samples[: len(samples) // 2], samples[len(samples) // 2 :]
    return [Level(*map(max, zip(*half, strict=True))) for half in halves]


def main() -> None:
    """Run `wal` and `binlog` at once, each with no delay and with rows kept for five minutes."""
    parser = argparse.ArgumentParser(prog="python -m tests.soak.levels", description=__doc__)
    parser.add_argument("--minutes", type=float, default=15.0, help="of writing; at least 11")
    seconds = round(60 * max(11.0, parser.parse_args().minutes))
    folder = Path(tempfile.mkdtemp(prefix="bridge-levels-"))
    print(f"logs in {folder}", flush=True)
    with ExitStack() as servers:
        brokers = servers.enter_context(resolve_kafka(disposable=True).start(1)).bootstrap_servers
        stages = [
            _stage(servers, folder, brokers, target, kept_s)
            for target in (CLEANED_WAL, CLEANED_BINLOG)
            for kept_s in _KEPT_S
        ]
        with ThreadPoolExecutor(len(stages)) as pool:
            faults = [
                line for found in pool.map(lambda one: _run(one, seconds), stages) for line in found
            ]
    assert not faults, faults
    print("the table, bridge's tables, the retained log and memory levelled off")


def _stage(servers: ExitStack, folder: Path, brokers: str, target: Any, kept_s: int) -> Stage:
    if target is CLEANED_WAL:
        server = resolve_postgres(disposable=True).start()
    else:
        server = resolve_mysql("mariadb", disposable=True).start(_EXPIRING_LOG)
    url, app = servers.enter_context(server).create_database(), f"{target.name}-{kept_s}s"
    (folder / app).mkdir()
    settings = {"delete_after_ms": 1_000 * kept_s, "accept_risks": ["short-binlog"]}
    kept = replace(target, journal=target.journal | settings)
    return open_stage(folder / app, url, brokers, app, target=kept, more=DEFAULTS)


def _run(stage: Stage, seconds: int) -> list[str]:
    target: Any = stage.target
    settled_s = target.journal["delete_after_ms"] // 1_000 + _SETTLING_S
    with (
        stage.relay("a") as first,
        stage.relay("b") as second,
        closing(target.connect(stage.url)) as connection,
    ):
        began_s, samples = time.monotonic(), []
        for row in range(0, seconds * _ROWS_PER_S, _ROWS_PER_COMMIT):
            time.sleep(max(0.0, began_s + row / _ROWS_PER_S - time.monotonic()))
            connection.execute(_insert(range(row, row + _ROWS_PER_COMMIT)))
            if row >= settled_s * _ROWS_PER_S and row % (_SAMPLE_S * _ROWS_PER_S) == 0:
                samples.append(_sample(stage, connection, (first, second)))
        written = seconds * _ROWS_PER_S
        rate = written / (time.monotonic() - began_s)
        wait_until(lambda: _count_in_order(stage) == written, 600, "all events arrive")
    peaks = zip(Level._fields, *_peaks(samples), strict=True)
    results = [
        f"{stage.app}: {written:,} events at {rate:,.0f}/s",
        "0 missing, 0 duplicated, 0 out of order",
        *(f"{name} {early:,.0f} -> {late:,.0f}" for name, early, late in peaks),
    ]
    # One write, because the runs end at the same time.
    print("; ".join(results) + "\n", end="", flush=True)
    return [f"{stage.app}: {line}" for line in rises(samples)]


def _insert(rows: range) -> str:
    values = (
        f"('e{entity}', {number}, '{json.dumps({'n': number, 'note': 'x' * 170})}', '{TAG}')"
        for number, entity in (divmod(row, _ENTITIES) for row in rows)
    )
    columns = "persistence_id, sequence_nr, payload, tags"
    return f"INSERT INTO outbox ({columns}) VALUES {', '.join(values)}"


def _sample(stage: Stage, connection: Any, relays: Sequence[Relay]) -> Level:
    [(rows,)] = connection.execute("SELECT count(*) FROM outbox")
    if stage.target.journal["ordering"] == "wal":
        [sizes] = connection.execute(_POSTGRES_SIZES)
    else:
        [tables] = connection.execute(_MARIADB_SIZES)
        sizes = (*tables, sum(size for _, size in connection.execute("SHOW BINARY LOGS")))
    for relay in relays:
        relay.check_alive()
    memory_mb = sum(usage_of(relay.pid).memory_mb for relay in relays)
    return Level(rows, *(float(size) / 2**20 for size in sizes), memory_mb)


def _count_in_order(stage: Stage) -> int:
    """Count the records, each of which must be the next of its entity."""
    counts: Counter[bytes | None] = Counter()
    for record in stage.reader.read():
        assert json.loads(record.value or b"")["n"] == counts[record.key], record
        counts[record.key] += 1
    return counts.total()


if __name__ == "__main__":
    main()
