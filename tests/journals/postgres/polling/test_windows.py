"""Large windows are read by keys: in order, unaffected by updates, and only a shard's own rows."""

import pytest

from bridge.core.model.paging import PageLimits
from bridge.core.model.sharding import Shard
from bridge.journals.ports.backend import ReaderOptions
from bridge.journals.postgres.polling import windows
from bridge.journals.postgres.polling.journal import PostgresJournal
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME

# Rows of both partitions have the same locations.
_PARTITIONED = """
CREATE TABLE events (persistence_id text, sequence_nr bigint, payload text, tags text,
  timestamp bigint, UNIQUE (persistence_id, sequence_nr)) PARTITION BY HASH (sequence_nr);
CREATE TABLE even PARTITION OF events FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE odd PARTITION OF events FOR VALUES WITH (MODULUS 2, REMAINDER 1)"""
_INSERT = """INSERT INTO events SELECT 'e' || n %% 7, n, n::text, 't', 1
FROM generate_series(%s::int, %s::int) AS n"""


class _Reader:
    def __init__(self, app, only=None):
        limits = PageLimits(10, 1_000_000)
        self.journal = app.close_later(
            PostgresJournal(
                SqlTarget((APP, NAME), app.url, app.table), ReaderOptions(limits, only=only)
            )
        )
        self.position = self.journal.attach(None).position

    def pages(self):
        while True:
            page = self.journal.read(self.position, settle=False)
            self.position = page.end
            yield page
            if page.drained:
                return


def _numbers(pages):
    return [int(row.payload) for page in pages for row in page.rows]


@pytest.fixture(params=["outbox", "columns"])
def app(application, request):
    made = application(_PARTITIONED, "actor-ts", request.param)
    made.init()
    return made


@pytest.mark.parametrize("cursor_life_s", [60, -1])
def test_windows_of_any_size_come_whole_and_in_order(app, monkeypatch, cursor_life_s):
    monkeypatch.setattr("bridge.journals.postgres.db.pages.CURSOR_LIFE_S", cursor_life_s)
    monkeypatch.setattr("bridge.journals.postgres.db.pages.SORT_COST_FACTOR", -1)
    reader, last = _Reader(app), 0
    for count in (35, 10, 1, 10, 11, 20, 3, 21):
        app.run(_INSERT, last + 1, last + count)
        assert _numbers(reader.pages()) == list(range(last + 1, last + count + 1))
        last += count
    open_transactions = """SELECT count(*) FROM pg_stat_activity
        WHERE datname = current_database() AND state = 'idle in transaction'"""
    assert app.run(open_transactions) == [(0,)]


def test_rows_that_move_while_their_window_is_read_are_found(app):
    reader = _Reader(app)
    app.run(_INSERT, 1, 45)
    found = []
    for page in reader.pages():
        found.append(page)
        app.run(f"UPDATE {app.table.read_table} SET tags = tags")
        app.run(f"VACUUM {app.table.read_table}")
    assert _numbers(found) == list(range(1, 46))


def test_a_shard_gets_all_its_rows_in_order_and_leaves_out_others(app, monkeypatch):
    monkeypatch.setattr(windows, "SHARED_ROWS", 3)
    shards = [Shard(number, 4) for number in range(4)]
    readers, last = [_Reader(app, shard) for shard in shards], 0
    for count in (70, 2, 2, 30):
        app.run(_INSERT, last + 1, last + count)
        written = range(last + 1, last + count + 1)
        for shard, reader in zip(shards, readers, strict=True):
            pages = list(reader.pages())
            own = [n for n in written if shard.owns(f"e{n % 7}")]
            assert [n for n in _numbers(pages) if n in own] == own
            if count == 70:
                assert sum(page.skipped for page in pages) == count - len(own)
                assert app.table.install == "columns" or _numbers(pages) == own
        last += count
