"""`--watch` compares every new row with a live poller's record, and leaves nothing behind."""

import json
import re
import uuid

import pytest

from bridge.admin.context import JournalContext
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.discover.run import discover_config
from bridge.adopt.discover.tables import Obstacle
from bridge.adopt.shadow import run
from bridge.adopt.shadow.feed import open_feed
from bridge.config.load import load_config
from bridge.layouts import FixedTags, Layout
from bridge.ops.check.poller_records import check_poller_records
from bridge.ops.check.shadow import check_in_shadow
from tests.hostile.relays import Relay
from tests.integration.administration import Administrator
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.waiting import wait_until

_INSERT = "INSERT INTO outbox (topic, message_key, body) VALUES (:topic, :key, :body)"


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app, monkeypatch):
    monkeypatch.setattr(run, "_GRACE_S", 3.0)
    stage = PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)
    Administrator(stage.servers).create_topic(stage.topic, {}, 3)
    return stage


class _Watch:
    """A deadline and a progress callback: it runs a poller, and ends once all its rows were seen.

    The records are sent at a later call, so that no result depends on how far the log has lagged.
    """

    elapsed_s = 0.0

    def __init__(self, monkeypatch, outbox, bodies, send=lambda _, record: record, *, deletes=True):
        self.expired = False
        self._outbox, self._bodies, self._send, self._deletes = outbox, bodies, send, deletes
        self._has_written = False
        for module in ("bridge.ops.check.shadow", "bridge.adopt.learning.take_over"):
            monkeypatch.setattr(f"{module}.Deadline", lambda _seconds: self)

    def __call__(self, state):
        if not self._has_written:
            self._has_written = True
            for n, body in enumerate(self._bodies):
                self._outbox.sql(_INSERT, topic=self._outbox.topic, key=f"k{n % 9}", body=body)
                self._outbox.sql("DELETE FROM outbox" if self._deletes else "SELECT 1")
        elif f" {len(self._bodies)} new rows" in state and not self.expired:
            producer = self._outbox.producer(partitioner="murmur2")
            for n, body in enumerate(self._bodies):
                if record := self._send(n, {"value": body, "key": f"k{n % 9}"}):
                    producer.produce(self._outbox.topic, **record)
            assert producer.flush(30) == 0
            self.expired = True


def _bodies(count):
    return [json.dumps({"n": n, "ref": str(uuid.uuid4())}) for n in range(count)]


def _checked(monkeypatch, outbox, send):
    outbox.configure_for(log=True, columns={"sent": False})
    config = load_config(outbox.bridge.config, {})
    context = JournalContext(config, next(iter(config.journals)))
    watch = _Watch(monkeypatch, outbox, _bodies(130), send)
    return [(one.level, one.what) for one in check_in_shadow(context, 1, watch)]


@pytest.mark.slow_cases("mariadb")
def test_every_short_lived_row_is_compared(monkeypatch, outbox):
    found = _checked(monkeypatch, outbox, lambda _, record: record)
    assert found == [("ok", "130 new rows and 130 records: 130 agree")]
    assert len(outbox.records()) == 130


@pytest.mark.slow_cases("postgresql")
def test_each_difference_and_each_lost_row_is_counted(monkeypatch, outbox):
    def send(n, record):
        if n in (7, 8):
            return None
        if n == 20:
            return record | {"value": json.dumps({"data": json.loads(record["value"])})}
        return record | {"headers": {"urgent": "yes"}} if n % 50 == 0 else record

    counts, headers, members, lost = (what for _, what in _checked(monkeypatch, outbox, send))
    assert counts == (
        "130 new rows and 128 records: 124 agree, 4 differ, 2 rows were passed over by the poller"
    )
    assert headers.startswith("3 records differ in the header urgent: at ")
    assert members.startswith("1 record differs in the member data")
    assert lost.endswith("the row 8; the row 9")


@pytest.mark.slow_cases("mariadb")
def test_discover_learns_from_rows_that_no_read_of_the_table_sees(monkeypatch, outbox):
    def send(_, record):
        return record | {"value": json.dumps({"data": json.loads(record["value"])})}

    found = discover_config(
        outbox.url,
        outbox.servers,
        app=outbox.app,
        table=None,
        helm=False,
        environ={},
        watch_s=1,
        progress=_Watch(monkeypatch, outbox, _bodies(130), send),
    )
    assert found.error is None
    assert "130 new rows and 130 records: 130 agree" in "\n".join(found.notes)
    assert "sent: false # proved" in found.yaml
    assert "\n    delete_after_ms: 0 " in found.yaml


@pytest.mark.slow_cases("postgresql")
def test_a_pollers_tombstones_need_a_compacted_topic(monkeypatch, outbox):
    outbox.sql("DROP TABLE outbox")
    outbox.sql(
        "CREATE TABLE outbox (id serial PRIMARY KEY, topic text, message_key text, body text)"
    )

    def results(**more):
        columns = {"sent": False, "timestamp": None}
        outbox.configure_for(log=True, columns=columns, more=more)
        context = JournalContext(load_config(outbox.bridge.config, {}), "orders")
        watch = _Watch(monkeypatch, outbox, [*_bodies(1), None], deletes=False)
        found = [*check_in_shadow(context, 1, watch), *check_poller_records(context)]
        return [one.what for one in found if one.level == "error"]

    counts, parked, proof = results()
    assert counts == "2 new rows and 2 records: 1 agrees, 1 differs"
    assert ("topics.compacted" in parked, "compacted: [" in proof) == (True, True)
    assert results(topics={"compacted": [outbox.topic]}) == []


def test_without_a_log_each_row_of_the_table_is_new_once(outbox, monkeypatch):
    monkeypatch.setattr(
        DatabaseSurvey, "obstacles", lambda *_: [Obstacle("log", False, "allow it")]
    )
    outbox.add("old")
    survey = DatabaseSurvey(outbox.url)
    [table] = survey.tables()
    with open_feed(survey, table, Layout("outbox", ("id",), None, "body", FixedTags(()))) as feed:
        outbox.add("a", "b")
        assert [row["message_key"] for row in feed.new_rows()] == ["a", "b"]
        outbox.sql("UPDATE outbox SET sent_at = CURRENT_TIMESTAMP")
        assert (feed.new_rows(), feed.limit.endswith("allow it")) == ([], True)


def test_a_run_that_compares_nothing_fails(outbox):
    outbox.configure_for(log=True)
    ended = outbox.bridge.end_of_call("check", "--watch", "1")
    assert (ended.code, "nothing was compared" in ended.out) == (3, True)


def test_the_log_shows_a_row_as_the_table_does(outbox):
    blob, more = ("bytea", ", labels text[]") if outbox.is_postgres else ("blob", "")
    odd = '"Odd [name]"' if outbox.is_postgres else "`Odd [name]`"
    outbox.sql(
        f"CREATE TABLE odd (id int PRIMARY KEY, {odd} text, flag boolean, data {blob}, doc json, "
        f"price decimal(6, 2), code char(5), at timestamp(3) NULL, nothing text{more})"
    )
    survey = DatabaseSurvey(outbox.url)
    [table] = [one for one in survey.tables() if one.name == "odd"]
    with open_feed(survey, table, Layout("odd", ("id",), None, "doc", FixedTags(()))) as feed:
        labels = ", ARRAY['a b', 'c\"']" if outbox.is_postgres else ""
        outbox.sql(
            "INSERT INTO odd VALUES (1, :text, true, :data, '{\"a\": [1, \"it''s\"]}', 1.50, 'ab', "
            f"'2024-05-01 12:00:00.120', NULL{labels})",
            text="it's null id[integer]:5\nß \\",
            data=b"\0\xff'",
        )
        assert feed.limit is None
        assert wait_until(feed.new_rows, 60, "the row arrives") == list(survey.sampled(table).rows)


def test_a_killed_run_leaves_nothing_in_postgresql(tmp_path, database_url, kafka, app):
    outbox = PolledOutbox(tmp_path, database_url, kafka.bootstrap_servers, app)
    outbox.configure_for(log=True)

    def objects():
        return outbox.sql(
            "SELECT slot_name::text FROM pg_replication_slots WHERE database = current_database() "
            "UNION ALL SELECT pubname FROM pg_publication "
            "UNION ALL SELECT relname FROM pg_class WHERE relname LIKE 'bridge%'"
        )

    with Relay(outbox.bridge, "check", "--watch", "600") as process:
        [(slot,)] = wait_until(objects, 60, "the slot exists")
        assert re.fullmatch("bridge_watch_.*", slot)
        process.kill()
    wait_until(lambda: not objects(), 60, "the slot is gone")
