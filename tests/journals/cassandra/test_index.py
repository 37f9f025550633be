"""The time indexes in isolation: in the journal suite the sweep would mask their faults."""

from contextlib import closing

import pytest

from bridge.core.watermark.requests import IndexKey
from bridge.writer.cassandra.index import HOUR_MS
from tests.journals.cassandra.subject import SUBJECTS, CassandraSubject, PekkoSubject
from tests.logs.capture import capture_logs
from tests.services.cassandra import CassandraServer
from tests.services.cassandra_node import MAX_TOMBSTONES

pytestmark = pytest.mark.timeout(400)  # a node may have to start first, on a busy machine

_MIDNIGHT_MS = 20_000 * 24 * HOUR_MS


def _keys(journal: CassandraSubject, until_ms: int) -> list[IndexKey]:
    with closing(journal.make_store()) as store:
        store.connect()
        assert store.indexed
        pages = [store.index(None, until_ms, 2)]
        while pages[-1].end is not None:
            pages.append(store.index(pages[-1].end, until_ms, 2))
    return [key for page in pages for key in page.keys]


@pytest.mark.parametrize(
    ("name", "bucket_ms"),
    [
        ("bridge", HOUR_MS),
        ("actor-ts-by-tag", HOUR_MS),
        ("pekko", 60_000),
        ("pekko", HOUR_MS),
        ("pekko", 24 * HOUR_MS),
    ],
)
def test_keys_come_once_and_in_order_across_pages_tags_and_buckets(
    cassandra: CassandraServer, cassandra_url: str, name: str, bucket_ms: int
) -> None:
    journal = SUBJECTS[name](cassandra, cassandra_url)
    if isinstance(journal, PekkoSubject):
        journal.bucket_ms = bucket_ms
    until_ms = _MIDNIGHT_MS + 3 * bucket_ms
    times_ms = (_MIDNIGHT_MS - 1, _MIDNIGHT_MS, until_ms, until_ms + 1)
    written = [(time_ms, pid, nr) for nr, time_ms in enumerate(times_ms, 1) for pid in "abc"]
    for time_ms, pid, nr in written:
        journal.write((pid, nr, b"{}", ("all", pid), time_ms))
    assert _keys(journal, until_ms) == written[:-3]


def test_a_tag_full_of_tombstones_is_reported_and_left_to_the_sweep(
    cassandra: CassandraServer, cassandra_url: str
) -> None:
    journal = SUBJECTS["actor-ts-by-tag"](cassandra, cassandra_url)
    journal.write(("p", 1, b"{}", ("buried",), 1))
    journal.write(("q", 1, b"{}", ("sound",), 2))
    times = tuple(range(10, 10 + 2 * MAX_TOMBSTONES))
    where = f"tag = 'buried' AND timestamp IN {times} AND persistence_id = 'p' AND sequence_nr = 2"
    journal.run(f"DELETE FROM {{}}.events_by_tag WHERE {where}")
    with capture_logs() as logs:
        assert _keys(journal, _MIDNIGHT_MS) == [(2, "q", 1)]
    assert [line["event"] for line in logs] == ["index_is_read_in_part"]
