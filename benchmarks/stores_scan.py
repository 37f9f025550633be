"""The baseline of `benchmarks.stores`: the driver pages through the table, and drops each row.

It fetches the relay's columns at the relay's consistency level, in the store's own order.
"""

import time
from collections.abc import Iterable
from contextlib import closing

from cassandra.query import SimpleStatement

from benchmarks.stores_drain import Timed
from bridge.journals.cassandra.session import CassandraSession
from bridge.journals.mongodb.client import MongodbClient
from bridge.relay.process.memory_tuning import tune_gc
from tests.hostile.stores import Store
from tests.journals.cassandra.subject import CassandraSubject
from tests.journals.mongodb.subject import MongodbSubject

__all__ = ["time_scan"]

_PAGE_ROWS = 5_000


def time_scan(store: Store, rows: int) -> Timed | None:
    """Time a scan of all `rows` events; None for stores other than Cassandra and MongoDB."""
    subject = store.subject
    if isinstance(subject, CassandraSubject):
        everything = subject.table.statement("events").partition("WHERE")[0]
        with closing(CassandraSession(store.url)) as cluster:
            session = cluster.connect()

            def pages() -> Iterable[object]:
                yield from session.execute(SimpleStatement(everything, fetch_size=_PAGE_ROWS))

            return _time(pages(), rows)
    if isinstance(subject, MongodbSubject):
        with closing(MongodbClient(store.url)) as client:
            client.hello()
            return _time(client.database()[subject.events].find(batch_size=_PAGE_ROWS), rows)
    return None


def _time(scan: Iterable[object], rows: int) -> Timed:
    tune_gc()  # as the relay does
    began, began_cpu = time.perf_counter(), time.process_time()
    found = sum(1 for _ in scan)
    timed = Timed(time.perf_counter() - began, time.process_time() - began_cpu)
    if found != rows:
        raise RuntimeError(f"the scan found {found} rows instead of {rows}")
    return timed
