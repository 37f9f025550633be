"""A server whose log is read gets its data folder back from a cold copy."""

import shutil
import subprocess
from pathlib import Path

import pytest

from bridge.config import load_config
from bridge.core.model.restore_digests import is_witnessed
from bridge.journals.shared.restores.witness import Witness
from bridge.kafka.factory import cursor_store
from bridge.relay.process.clean_up.queue import take_due
from bridge.writer import Event, append
from tests.integration.cleaning import table_of
from tests.integration.outbox_stage import OutboxStage
from tests.service.port import served
from tests.services.mysql import READABLE_LOG

_WAL = pytest.param("wal", marks=pytest.mark.slow)
_BINLOG = pytest.param("binlog", marks=pytest.mark.slow)
_OTHER_WRITES = "CREATE TABLE other AS SELECT generate_series(1, {})"


class _Stage(OutboxStage):
    def __init__(self, server, folder, servers, app):
        super().__init__(folder, server.create_database(), servers, app)
        [(data,)] = self.sql("SHOW data_directory" if self.is_postgres else "SELECT @@datadir")
        self._server, self._data, self._backup = server, Path(data), Path(data).with_name("backup")
        self.create_outbox()

    def start(self, *more, **journal):
        self.configure(*more, **journal)
        self.bridge.call("init")
        self.drain()

    def back_up(self):
        self._server.stop()
        subprocess.run(["cp", "-a", self._data, self._backup], check=True)
        self._server.start()

    def restore(self):
        self._server.stop()
        shutil.rmtree(self._data)
        self._backup.rename(self._data)
        self._server.start()

    def write_each(self, key, values, **options):
        for value in values:
            self.write(key, value, **options)

    def drain(self):
        self.bridge.call("relay", "--until-caught-up")

    def refusal(self):
        ended = self.bridge.end_of_call("relay", "--until-caught-up")
        assert (ended.code, "database-changed" in ended.err) == (6, True), ended.err
        return ended.err

    def follow_hint(self):
        self.bridge.call("init")
        self.bridge.call("cursors", "reanchor", "--yes")


@pytest.fixture
def mysql_product():
    return "mariadb"


@pytest.fixture
def outbox(request, private_postgres, private_mysql, tmp_path, kafka, app):
    server = private_postgres() if request.param == "wal" else private_mysql(READABLE_LOG)
    return _Stage(server, tmp_path, kafka.bootstrap_servers, app)


@pytest.fixture
def _one_witness(monkeypatch, _runs_end_abruptly):
    """Let all runs happen within the seconds between two witnesses."""
    renew = Witness.renew
    monkeypatch.setattr(
        Witness, "renew", lambda self, conn, old: old if old.witness else renew(self, conn, old)
    )


@pytest.mark.parametrize("outbox", ["wal", _BINLOG], indirect=True)
@pytest.mark.usefixtures("_one_witness")
def test_other_events_before_the_cursor_stop_the_relay(outbox):
    outbox.start()
    outbox.back_up()
    outbox.write_each("a", range(20))
    outbox.drain()
    outbox.restore()
    outbox.write_each("a", range(20, 60), delete=True)
    if outbox.is_postgres:
        outbox.sql(_OTHER_WRITES.format(50_000))
    assert "the log has another event" in outbox.refusal()
    outbox.follow_hint()
    assert outbox.values() == {"a": [*range(60)]}


@pytest.mark.parametrize("outbox", ["wal", _BINLOG], indirect=True)
def test_the_restore_of_an_idle_journal_stops_the_relay(outbox):
    def write_elsewhere(transactions):
        for _ in range(transactions):
            outbox.sql("INSERT INTO other VALUES (repeat('x', 1900))")

    def wait_for_another_witness():
        old = cursors.latest().identity.witness
        relay.wait(lambda: cursors.latest().identity.witness != old, "another witness")

    outbox.sql("CREATE TABLE other (filler text)")
    outbox.write("a", 1)
    outbox.start()
    cursors = cursor_store(load_config(outbox.bridge.config, {}), "orders", 0)
    with served(outbox.bridge, "idle") as relay:
        relay.wait_for_state("leading")
        outbox.back_up()
        for _ in range(2):  # the backup may have the first, from the relay's start
            write_elsewhere(10)
            wait_for_another_witness()
    outbox.restore()
    outbox.write("a", 2)
    write_elsewhere(100)
    assert "the witness that the cursor names is missing" in outbox.refusal()
    outbox.follow_hint()
    assert outbox.values() == {"a": [1, 2]}


@pytest.mark.parametrize("outbox", ["wal", _BINLOG], indirect=True)
def test_a_re_anchor_numbers_above_the_lost_events(outbox):
    outbox.write("a", 1)
    outbox.start()
    outbox.write("a", 2)
    outbox.back_up()
    outbox.write("a", 3, 4, 5, 6)
    outbox.drain()
    outbox.restore()
    outbox.write("a", 7, delete=True)
    outbox.refusal()
    outbox.follow_hint()
    outbox.write("a", 8)
    outbox.drain()
    assert outbox.values() == {"a": [*range(1, 9)]}
    assert outbox.verified() == {"compacted": 5, "compared": 3}


@pytest.mark.parametrize("outbox", [_WAL], indirect=True)
def test_a_re_anchor_numbers_above_the_lost_messages(outbox):
    def emit(n):
        content = f'{{"id": "{n}", "key": "a", "topic": "order", "payload": {{"n": {n}}}}}'
        outbox.sql("SELECT pg_logical_emit_message(true, 'outbox', CAST(:c AS text))", c=content)

    paths = {"event_id": "id", "persistence_id": "key", "tags_column": "topic"}
    columns = {name: f'$."{path}"' for name, path in (paths | {"payload": "payload"}).items()}
    outbox.start(layout="custom", message_prefix="outbox", columns=columns)
    emit(1)
    outbox.back_up()
    emit(2)
    outbox.drain()
    outbox.restore()
    emit(3)
    outbox.follow_hint()
    assert outbox.values() == {"a": [1, 2, 3]}


@pytest.mark.parametrize("layout", ["debezium-outbox", "bridge"])
@pytest.mark.parametrize("outbox", [_WAL], indirect=True)
@pytest.mark.usefixtures("_one_witness")
def test_wal_that_ends_before_the_cursor_is_refused_even_after_it_has_grown(outbox, layout):
    def write(n):
        outbox.write("a", n)
        if layout == "bridge":
            with outbox.engine.begin() as connection:
                append(
                    connection,
                    n,
                    [Event(type="Changed", payload="{}", tags=["order"])],
                    expected_sequence_nr=0,
                )

    outbox.start(layout=layout)
    outbox.back_up()
    outbox.sql(_OTHER_WRITES.format(20_000))
    write(1)
    outbox.drain()
    outbox.restore()
    assert "its log ends before the cursor" in outbox.refusal()
    outbox.sql(_OTHER_WRITES.format(50_000))
    write(2)
    outbox.refusal()
    outbox.follow_hint()
    outbox.drain()
    assert len(outbox.records()) == 2


@pytest.mark.parametrize("outbox", [_WAL, _BINLOG], indirect=True)
@pytest.mark.usefixtures("_one_witness")
def test_shards_and_deleted_large_or_parked_rows_are_not_taken_for_a_restore(outbox):
    outbox.write("a", 0)
    outbox.start({"relay": {"shards": 2}}, partitions=2, delete_after_ms=0)
    outbox.write("d", *range(20), delete=True)  # of the other shard
    outbox.write("a", "x" * 5_000)
    outbox.write("parked", "x" * 1_100_000)
    outbox.write("d", 20)
    code = outbox.bridge.end_of_call("relay", "--until-caught-up").code
    config = load_config(outbox.bridge.config, {})
    assert not is_witnessed(cursor_store(config, "orders", 0).latest())
    outbox.sql("UPDATE outbox SET type = 'erased'")
    outbox.back_up()
    outbox.write("a", 2)
    assert outbox.bridge.end_of_call("relay", "--until-caught-up").code == code != 6
    assert outbox.values() == {"a": [0, "x" * 5_000, 2], "d": [*range(21)]}
    with table_of(outbox) as table:  # events that are read again get no entry with a wrong number
        assert min(entry.number for [entry, *_] in take_due(table).entries.values()) > 100
