"""``python -m benchmarks.appending``: the CPU time of `append`, relative to a plain INSERT.

Each transaction stores the next events of an entity on PostgreSQL, and commits. The time is that of
the application's process, so the plain INSERT also has to write its payloads as JSON.
"""

import argparse
import json
import time
from collections.abc import Callable
from functools import partial
from statistics import median
from typing import Any
from uuid import uuid4

import psycopg
from sqlalchemy import create_engine, make_url, text

from bridge.testing import create_journal
from bridge.writer import Event, append
from tests.services import resolve_postgres

__all__: list[str] = []

_PAYLOAD = {"customer": "c-7", "total": "19.90", "note": "x" * 150}
_INSERT = (
    "INSERT INTO bridge_events (persistence_id, sequence_nr, event_type, payload, tags, "
    "timestamp_ms) VALUES (%(id)s, %(number)s, %(type)s, %(payload)s, %(tags)s, %(at)s)"
)
_TEXT = text(_INSERT.replace("%(", ":").replace(")s", ""))

_Write = Callable[[Any, str, int, int], None]


def main() -> None:
    """Measure both ways in turns, with each library; print a table."""
    parser = argparse.ArgumentParser(prog="python -m benchmarks.appending", description=__doc__)
    parser.add_argument("--commits", type=int, default=300, help="in each measurement")
    parser.add_argument("--rounds", type=int, default=9, help="the median of so many is taken")
    options = parser.parse_args()
    print(f"{'library':<12}{'events':>7}{'INSERT':>11}{'append':>11}{'ratio':>7}")
    with resolve_postgres(disposable=True).start() as server:
        url = server.create_database()
        engine = create_engine(make_url(url).set(drivername="postgresql+psycopg"))
        create_journal(engine)
        with psycopg.connect(url) as driver, engine.connect() as core:
            for name, connection in (("psycopg", driver), ("SQLAlchemy", core)):
                for events in (1, 5):
                    cost = partial(_cpu_us, connection, events, options.commits)
                    pairs = [(cost(_insert), cost(_append)) for _ in range(options.rounds)]
                    plain, appended = map(median, zip(*pairs, strict=True))
                    ratio = median(ours / theirs for theirs, ours in pairs)
                    print(f"{name:<12}{events:>7}{plain:>8.0f} µs{appended:>8.0f} µs{ratio:>7.2f}")
        engine.dispose()


def _cpu_us(connection: Any, events: int, commits: int, write: _Write) -> float:
    """Return this process's CPU time for each transaction."""
    entity, began_s = str(uuid4()), time.process_time()
    for head in range(0, commits * events, events):
        write(connection, entity, head, events)
        connection.commit()
    return (time.process_time() - began_s) / commits * 1e6


def _append(connection: Any, entity: str, head: int, events: int) -> None:
    new = [Event(type="Placed", payload=_PAYLOAD, tags=["orders"]) for _ in range(events)]
    append(connection, entity, new, expected_sequence_nr=head)


def _insert(connection: Any, entity: str, head: int, events: int) -> None:
    common = {"id": entity, "type": "Placed", "tags": ["orders"], "at": time.time_ns() // 10**6}
    rows = [
        common | {"number": head + 1 + n, "payload": json.dumps(_PAYLOAD).encode()}
        for n in range(events)
    ]
    if not isinstance(connection, psycopg.Connection):
        connection.execute(_TEXT, rows)
    elif events == 1:
        connection.execute(_INSERT, rows[0])
    else:
        connection.cursor().executemany(_INSERT, rows)


if __name__ == "__main__":
    main()
