"""After its last page, a reader waits for its log or probes its table, and misses no row."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

import pytest
from sqlalchemy import text

from bridge.config import load_config
from bridge.core.model.paging import PageLimits
from bridge.errors import BridgeError
from bridge.journals.mysql.binlog import journal as binlog_journal
from bridge.journals.registry import open_installer, open_journal
from tests.integration.outbox_stage import OutboxStage
from tests.services.database_tls import tls_files
from tests.services.mysql import READABLE_LOG

_FOR_EVER_S = 3_600
_INSERT = "INSERT INTO outbox VALUES (:id, 'order', 'slow', 'Changed', '{\"n\": 1}')"


class _Reader:
    """Follows an outbox table, beside which the application has another table."""

    def __init__(self, stack, stage, ordering):
        self.stage = stage
        stage.create_outbox()
        stage.sql("CREATE TABLE other (n int)")
        stage.configure(ordering=ordering)
        config = load_config(stage.bridge.config, {})
        open_installer(config, "orders").install(None)
        self.wakeup, self.waker = map(stack.enter_context, socket.socketpair())
        self.thread = stack.enter_context(ThreadPoolExecutor(1))
        stack.callback(self.waker.send, b"!")
        limits = PageLimits(100, 2**20)
        self.journal = stack.enter_context(closing(open_journal(config, "orders", limits)))
        self.position = self.journal.attach(None).position
        self.values()

    def values(self):
        """Read to the journal's end."""
        found = []
        while True:
            self.page = self.journal.read(self.position, settle=False)
            self.position = self.page.end
            found += [json.loads(row.payload)["n"] for row in self.page.rows]
            if self.page.drained:
                return found

    def waiting(self):
        return self.thread.submit(self.page.wait, _FOR_EVER_S, self.wakeup.fileno())


@pytest.fixture(scope="module")
def tls():
    return tls_files()


@pytest.fixture
def reader(request, tmp_path, app):
    database, ordering = request.param
    if database == "mariadb":
        url = request.getfixturevalue("mysql_database")(database, **READABLE_LOG)
    elif database == "tls":
        files = request.getfixturevalue("tls")
        settings = {**READABLE_LOG, "ssl-cert": str(files.cert), "ssl-key": str(files.key)}
        url = request.getfixturevalue("mysql_database")("mariadb", **settings)
        url += f"?ssl_ca={files.ca}"
    else:
        url = request.getfixturevalue(database)
    with ExitStack() as stack:
        yield _Reader(stack, OutboxStage(tmp_path, url, "kafka.invalid:9092", app), ordering)


def _on(*readers):
    return pytest.mark.parametrize("reader", readers, indirect=True, ids="-".join)


_WAL, _BINLOG = ("database_url", "wal"), ("mariadb", "binlog")
_SNAPSHOT = ("database_url", "snapshot")
_TABLES = _on(_SNAPSHOT, ("pooled_url", "snapshot"), ("mariadb", "gaps"))

pytestmark = pytest.mark.servers


@_on(_WAL, _BINLOG, ("tls", "binlog"))
def test_only_a_row_of_the_journal_ends_the_wait(reader):
    for n in range(3):
        waiting = reader.waiting()
        for _ in range(5):
            reader.stage.sql("INSERT INTO other VALUES (1)")
        assert not waiting.done()
        reader.stage.write("a", n)
        waiting.result(60)
        assert reader.values() == [n]


@_on(_WAL, _BINLOG, ("tls", "binlog"))
def test_a_wait_ends_at_its_limit_and_when_it_is_woken(reader):
    before = reader.position
    reader.stage.sql("INSERT INTO other VALUES (1)")
    reader.thread.submit(reader.page.wait, 0.05, reader.wakeup.fileno()).result(60)
    assert (reader.values(), reader.position != before) == ([], True)
    waiting = reader.waiting()
    reader.waker.send(b"!")
    waiting.result(60)
    reader.stage.write("a", 1)
    assert reader.values() == [1]


@_on(_WAL, _BINLOG)
def test_a_transaction_of_several_pages_arrives_whole_after_a_wait(reader):
    waiting = reader.waiting()
    reader.stage.write("a", *range(250))
    waiting.result(60)
    found = []
    while len(found) < 250:
        found += reader.values()
    assert found == list(range(250))


@_on(_WAL)
def test_the_preconditions_are_checked_after_a_wait(reader):
    waiting = reader.waiting()
    reader.stage.write("a", 1)
    waiting.result(60)
    [(name,)] = reader.stage.sql("SELECT pubname FROM pg_publication")
    reader.stage.sql(f"ALTER PUBLICATION {name} SET (publish = 'update')")
    with pytest.raises(BridgeError, match="publication"):
        reader.values()


@_on(_WAL)
@pytest.mark.parametrize(
    ("change", "message"),
    [
        ("ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old)", "taken its name"),
        (
            "ALTER SCHEMA public RENAME TO old; CREATE SCHEMA public;"
            " CREATE TABLE public.outbox (LIKE old.outbox)",
            "taken its name",
        ),
        ("CREATE TABLE child () INHERITS (outbox)", "child table"),
        ("CREATE UNLOGGED TABLE child () INHERITS (outbox)", "was not logged"),
    ],
    ids=["swap", "schema", "child", "unlogged"],
)
def test_a_change_by_which_rows_are_missed_ends_the_wait(reader, change, message):
    waiting = reader.waiting()
    reader.stage.sql(change)
    waiting.result(60)
    with pytest.raises(BridgeError, match=message):
        reader.values()


@_on(_BINLOG)
def test_an_entry_that_is_unreadable_during_a_wait_stops_the_next_read(reader):
    waiting = reader.waiting()
    reader.stage.sql("SET binlog_format = STATEMENT", _INSERT, id="a")
    waiting.result(60)
    with pytest.raises(BridgeError, match="logged as text"):
        reader.values()


@_on(_BINLOG)
@pytest.mark.parametrize("others", [0, 1])
def test_a_logged_row_is_held_back_until_the_server_counts_it_as_executed(
    reader, monkeypatch, others
):
    """MySQL sends a transaction while it still waits for a semi-synchronous replica."""
    before, waiting = reader.position, reader.waiting()
    for _ in range(others):
        reader.stage.sql("INSERT INTO other VALUES (1)")
    reader.stage.write("a", 1)
    waiting.result(60)
    with monkeypatch.context() as patch:
        patch.setattr(binlog_journal, "end_after", lambda *_: before.taken)
        assert (reader.values(), reader.position, reader.page.wait) == ([], before, None)
    assert reader.values() == [1]


@_TABLES
def test_a_probe_finds_the_journals_rows_and_no_others(reader):
    for n in range(8):  # the server may change its plan after five executions
        reader.stage.sql("INSERT INTO other VALUES (1)")
        assert not reader.page.probe()
        reader.stage.write("a", n)
        assert reader.page.probe()
        assert reader.values() == [n]


@_on(_SNAPSHOT, ("pooled_url", "snapshot"))
@pytest.mark.parametrize(
    "change",
    [
        "ALTER TABLE outbox RENAME TO swapped; CREATE TABLE outbox (LIKE swapped)",
        "ALTER TABLE outbox DISABLE TRIGGER USER",
        "CREATE OR REPLACE FUNCTION {function} RETURNS trigger LANGUAGE plpgsql"
        " AS 'BEGIN RETURN NEW; END'",
    ],
    ids=["swap", "trigger", "function"],
)
def test_a_probe_notices_a_change_by_which_rows_are_missed(reader, change):
    [(function,)] = reader.stage.sql(
        "SELECT identity FROM pg_trigger, pg_identify_object('pg_proc'::regclass, tgfoid, 0)"
        " WHERE tgname = 'bridge_outbox_copy'"
    )
    assert not reader.page.probe()
    reader.stage.sql(change.format(function=function))
    assert (reader.page.probe(), reader.page.probe()) == (True, True)
    with pytest.raises(BridgeError, match=r"trigger|function"):
        reader.values()


@_TABLES
def test_a_probe_finds_the_row_of_a_slow_committer(reader):
    with closing(reader.stage.engine.connect()) as slow:
        slow.execute(text(_INSERT), {"id": "0" * 32})
        reader.stage.write("a", 2)
        assert (reader.values(), reader.page.probe()) == ([2], False)
        slow.commit()
    assert reader.page.probe()
    assert reader.values() == [1]
