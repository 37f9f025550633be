"""Applications that write while their journal is verified."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import psycopg

from tests.ops.verify.shop import Shop

__all__ = ["writing"]


@contextmanager
def writing(shop: Shop, pause_s: float = 0.002) -> Iterator[list[int]]:
    """Two writers; commits overlap and every seventh transaction rolls back. Counts commits.

    Args:
        pause_s: of each writer between two transactions of five events.
    """
    stop, commits = threading.Event(), [0, 0]

    def write(writer: int) -> None:
        number = 0
        with psycopg.connect(shop.url) as conn:
            for turn in range(1_000_000):
                if stop.is_set():
                    return
                conn.execute(
                    "INSERT INTO bridge_events"
                    " (persistence_id, sequence_nr, event_type, payload, tags, timestamp_ms)"
                    " SELECT %s, n, 't', '{}', '{red,blue}', 1700000000000"
                    " FROM generate_series(%s::bigint, %s::bigint) AS n",
                    [f"w{writer}", number + 1, number + 5],
                )
                if turn % 7 == 6:
                    conn.rollback()
                else:
                    conn.commit()
                    number += 5
                    commits[writer] += 1
                stop.wait(pause_s)

    threads = [threading.Thread(target=write, args=(i,)) for i in range(2)]
    for thread in threads:
        thread.start()
    try:
        yield commits
    finally:
        stop.set()
        for thread in threads:
            thread.join()
