"""The cut-over from a real Debezium connector, while writers keep writing."""

import json
import os
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from itertools import cycle

import pytest
from sqlalchemy import text

from bridge.config import load_config
from bridge.journals.postgres.db.connection import connect
from bridge.journals.postgres.db.durability import DurabilityBarrier
from bridge.ops.cut_over.command import CutOverCommand
from tests.hostile.consumer import TopicReader
from tests.hostile.relays import Relay
from tests.ops.cut_over.outbox import PARTITIONS, Outbox
from tests.services.debezium import connect_worker, outbox_connector
from tests.waiting import wait_until

pytestmark = pytest.mark.stores

_WRITERS = 3
_AGGREGATES = 20
"""Of each writer."""
_STEP = 500
"""Events between two steps of the cut-over."""


@pytest.fixture
def worker(kafka):
    with connect_worker(kafka.bootstrap_servers) as running:
        yield running


@contextmanager
def _load(outbox):
    """Write until the block ends. Every eleventh transaction is rolled back."""
    stop = threading.Event()

    def write(writer):
        with outbox.engine.connect() as db:
            for n in cycle(range(_AGGREGATES * 11)):
                if stop.wait(0.002):
                    return
                event = outbox.insert(db, f"{writer}-{n % _AGGREGATES}", empty=n % 50 == 7)
                if n % 11 == 10:
                    db.rollback()
                else:
                    db.commit()
                    outbox.written.append(event)

    with ThreadPoolExecutor(_WRITERS) as pool:
        writers = [pool.submit(write, writer) for writer in range(_WRITERS)]
        try:
            yield
        finally:
            stop.set()
    for writer in writers:
        writer.result()


def _import(outbox, connector, folder):
    file = folder / "connector.json"
    file.write_text(json.dumps({"name": outbox.app, "config": connector}))
    imported = outbox.bridge.call(
        "import", "debezium", "--bootstrap-servers", outbox.servers, str(file)
    )
    outbox.bridge.config.write_text(imported)


def _force_flush(url):
    """Any read of bridge's may do this, and the connector must go on."""
    with closing(connect(url, "test")) as conn:
        DurabilityBarrier(0)._force_flush(conn)


def _assert_refused_while_it_runs(outbox, reader, slot):
    def check_after_a_record(command, check=CutOverCommand.check):
        before = reader.log_length(outbox.topic, PARTITIONS)
        wait_until(lambda: reader.log_length(outbox.topic, PARTITIONS) > before, 120, "a record")
        check(command)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CutOverCommand, "check", check_after_a_record)
        running = outbox.cut_over()
    assert (running.code, "still running" in running.err) == (6, True), running
    assert f"replication slot {slot} is active" in running.out


@pytest.mark.parametrize(
    ("keeps_rows", "crash", "ordering"),
    [
        pytest.param(True, False, "auto", id="kept-stopped", marks=pytest.mark.slow),
        pytest.param(False, True, "auto", id="deleted-killed"),
        pytest.param(False, True, "wal", id="deleted-killed-wal", marks=pytest.mark.slow),
    ],
)
def test_no_event_is_lost_duplicated_or_reordered(
    worker, tmp_path, database_url, kafka, app, monkeypatch, keeps_rows, crash, ordering
):
    outbox = Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=keeps_rows)
    options = {
        "transforms.outbox.route.topic.replacement": f"{app}.${{routedByValue}}",
        "transforms.outbox.route.tombstone.on.empty.payload": "true",
        "key.converter": "org.apache.kafka.connect.json.JsonConverter",
        "key.converter.schemas.enable": "true",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    }
    connector = outbox_connector(database_url, options)
    monkeypatch.setenv("DB_PASSWORD", connector["database.password"])
    _import(outbox, connector, tmp_path)
    [journal] = load_config(outbox.bridge.config, os.environ).journals
    # As the manual advises; otherwise no copy of a deleted row is left for `verify` to count.
    keys = {"outbox_retention_ms": 86_400_000}
    for key, value in (
        keys if ordering == "auto" else {"ordering": "wal", "install": "none"}
    ).items():
        outbox.bridge.but_for(f"journals.{journal}.{key}", value, outbox.bridge.config.stem)
    reader = TopicReader(outbox.servers, outbox.topic)

    def wait_for_writers():
        enough = len(outbox.written) + _STEP
        wait_until(lambda: len(outbox.written) >= enough, 120, "the writers continue")

    def wait_for_topic():
        enough = len(outbox.written) + _STEP
        wait_until(lambda: reader.log_length(outbox.topic, PARTITIONS) >= enough, 120, "records")

    worker.start_connector(app, connector)
    worker.wait_until_streaming(app, database_url)
    with _load(outbox):
        wait_for_topic()
        outbox.bridge.call("init")
        _force_flush(database_url)
        wait_for_topic()
        for partition in range(PARTITIONS):
            outbox.expire(partition, 50)
        _assert_refused_while_it_runs(outbox, reader, connector["slot.name"])
        if crash:
            worker.kill()
        else:
            worker.stop_connector(app)
        wait_for_writers()
        counts = json.loads(outbox.bridge.run("cut-over", "--yes", "--json", "--quiet-period", "1"))
        with Relay(outbox.bridge) as relay:
            wait_for_topic()
            wait_for_writers()
            relay.check_alive()
            outbox.bridge.verify("--sample", "50%")
    assert outbox.drain().code == 0

    assert min(counts["published"], counts["pending"]) >= _STEP
    assert counts["comparison"]["compared"] >= _STEP
    outbox.assert_delivered()
    report = outbox.bridge.verify()
    assert report["foreign"] == counts["records"]
    left_out = counts["published"] + counts["skipped"]
    assert report["before_cut_over"] == (left_out if ordering == "auto" else 0)  # it counts rows
    assert (report["coverage"]["compared"] > _STEP) == keeps_rows

    for partition in range(PARTITIONS):
        offsets = [r.offset() for r in outbox.consumed() if r.partition() == partition]
        outbox.expire(partition, offsets[-100])
    report = outbox.bridge.verify()
    assert (report["foreign"], report["records"], report["expired"] > 0) == (
        0,
        200,
        ordering == "auto",
    )
    with outbox.engine.begin() as db:
        db.execute(text("SELECT pg_drop_replication_slot(:slot)"), {"slot": connector["slot.name"]})
