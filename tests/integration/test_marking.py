"""With ``mark_sent`` the clean-up sets the poller's mark, and deletes nothing."""

import pytest
from sqlalchemy import make_url

from bridge.errors import SetupError
from tests.hostile.consumer import TopicReader
from tests.integration.administration import Administrator
from tests.integration.cleaning import clean_up, release_read_log, table_of
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.logs.capture import capture_logs
from tests.ops.cut_over.outbox import delete_records


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _unmarked(outbox):
    clean_up(outbox)
    found = outbox.sql("SELECT message_key FROM outbox WHERE sent_at IS NULL")
    return sorted(key for (key,) in found if key != "last")


@pytest.mark.slow_cases("mariadb")
def test_published_rows_are_marked_raise_no_alarm_and_no_poller_sends_them_again(outbox):
    Administrator(outbox.servers).create_topic(outbox.topic, {}, 4)
    outbox.add("by the poller")
    outbox.poll(outbox.producer(partitioner="murmur2_random"))
    outbox.add("backfill")
    other = f"{outbox.topic}.billing"
    outbox.configure_for(log=True, mark_sent=True, topics={"exclude": [other]})
    outbox.bridge.call("init")
    assert "no row changed, none kept" in outbox.bridge.call("status")
    outbox.add("a", "b")
    outbox.add("filtered", topic=other)
    outbox.drain()
    polled = outbox.sql("SELECT sent_at FROM outbox WHERE id = 1")
    with capture_logs() as logs:
        assert _unmarked(outbox) == ["filtered"]
    assert [line for line in logs if line["log_level"] == "warning"] == []
    assert outbox.sql("SELECT sent_at FROM outbox WHERE id = 1") == polled
    assert len(outbox.keys_in_table()) == 6

    assert "3 rows marked, 1 kept (1 filtered)" in outbox.bridge.call("status")
    checked = outbox.bridge.call("check", "--connect")
    assert ("can be marked" in checked, "were marked as sent" in checked) == (True, False)
    outbox.bridge.call("verify")
    outbox.bridge.call("cursors", "reanchor", "--yes")

    outbox.sql("DELETE FROM outbox WHERE message_key IN ('filtered', 'last')")
    outbox.add("after the relay")
    outbox.poll(outbox.producer(partitioner="murmur2_random"))
    assert outbox.consumed() == {k: v for k, v in outbox.written.items() if k != "filtered"}


@pytest.mark.slow_cases("postgresql")
def test_a_reanchor_refills_a_deleted_topic_from_the_rows_that_the_relay_has_marked(outbox):
    outbox.configure_for(log=True, mark_sent=True)
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.drain()
    assert _unmarked(outbox) == []
    release_read_log(outbox)
    Administrator(outbox.servers).delete_topic(outbox.topic)
    outbox.bridge.call("cursors", "reanchor", "--yes")
    assert outbox.consumed() == outbox.written


def test_a_replay_has_the_rows_that_the_relay_has_marked(outbox):
    outbox.configure_for(log=True, mark_sent=True)
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.drain()
    assert _unmarked(outbox) == []
    target = f"{outbox.app}--again"
    outbox.bridge.call("replay", "--to", target)
    replayed = TopicReader(outbox.servers, target).read()
    assert sorted(record.key for record in replayed) == [b"a", b"b", b"last"]


@pytest.mark.sampled
@pytest.mark.slow_cases("mariadb")
def test_a_row_that_the_relay_has_marked_is_not_taken_for_an_older_one_of_the_poller(outbox):
    outbox.configure_for(log=True, mark_sent=True)
    outbox.bridge.call("init")
    outbox.add("a")
    outbox.add("a", topic=(expiring := f"{outbox.topic}.billing"))
    outbox.drain()
    assert _unmarked(outbox) == []
    for partition in range(4):
        delete_records(outbox.servers, expiring, partition, -1)

    again = ("replay", "--to", f"{outbox.app}--again", "--include-sent")
    refused = outbox.bridge.end_of_call(*again)
    assert (refused.code, "their keys include 'a'\n" in refused.err) == (6, True)


@pytest.mark.sampled
@pytest.mark.slow_cases("postgresql")
def test_going_back_repeats_only_unmarked_rows_and_a_second_hand_over_loses_none(outbox):
    outbox.configure_for(log=True, mark_sent=True)
    outbox.bridge.call("init")
    outbox.add("a", "b")
    outbox.drain()
    assert _unmarked(outbox) == []  # and `last` is published, but has no mark yet
    outbox.add("a")
    outbox.bridge.call("uninstall", "--drop-events")
    outbox.poll(outbox.producer(partitioner="murmur2_random"))

    outbox.add("b")
    outbox.bridge.call("init")
    outbox.bridge.call("cursors", "reanchor", "--yes")
    outbox.add("a")
    assert outbox.bridge.end_of_call("relay", "--until-caught-up").code == 0
    assert outbox.consumed() == outbox.written | {"last": [0, 0]}


@pytest.mark.parametrize(
    ("column", "kind", "sent", "expected"),
    [
        ("published", "boolean", "published", "published = true"),
        ("published", "int", "published", "published = 1"),
        ("published", "bit(1)", "published", "published = b'1'"),
        ("sent_ms", "bigint", "sent_ms", "sent_ms BETWEEN 1e12 AND 1e13"),
        ("sent_on", "int", "sent_on", "sent_on BETWEEN 1e9 AND 1e10"),
        ("sent_on", "date", "sent_on", "sent_on > '2020-01-01'"),
        ("sent_on", "varchar(40)", "sent_on", "sent_on LIKE '2%T%+00:00'"),
        ("status", "varchar(9)", {"status": ["SENT", "DONE"]}, "status = 'SENT'"),
    ],
)
@pytest.mark.sampled
def test_the_mark_fits_its_column(outbox, column, kind, sent, expected):
    outbox.sql(f"ALTER TABLE outbox ADD {column} {kind}")
    outbox.add("a")
    outbox.configure_for(log=True, mark_sent=True, columns={"sent": sent})
    outbox.bridge.call("init")
    with table_of(outbox) as table:
        assert table.mark(list(table.old_rows(10))) == 1
        assert (table.marks().sent, list(table.old_rows(10))) == (1, [])
    assert outbox.sql(f"SELECT count(*) FROM outbox WHERE {expected}") == [(1,)]


@pytest.mark.parametrize(
    ("column", "kind", "earlier", "expected"),
    [
        ("sent", "bigint", "1700000000000", "sent BETWEEN 17e11 AND 1e13"),
        ("sent_on", "bigint", "1700000000", "sent_on BETWEEN 17e8 AND 1e10"),
        ("sent_on", "bigint", "1700000000000000", "sent_on BETWEEN 17e14 AND 1e16"),
        ("sent_on", "int", "1", "sent_on = 1"),
        ("sent", "varchar(40)", "true", "sent = 'true'"),
        ("sent", "varchar(40)", "2024-01-01T00:00:00Z", "sent LIKE '2%T%'"),
    ],
)
@pytest.mark.sampled
def test_the_mark_is_like_those_of_the_poller(outbox, column, kind, earlier, expected):
    outbox.sql(f"ALTER TABLE outbox ADD {column} {kind}")
    outbox.add("by the poller", "a")
    outbox.sql(f"UPDATE outbox SET {column} = '{earlier}' WHERE id = 1")
    outbox.configure_for(log=True, mark_sent=True, columns={"sent": column})
    outbox.bridge.call("init")
    with table_of(outbox) as table:
        assert table.mark(list(table.old_rows(10))) == 1
    assert outbox.sql(f"SELECT count(*) FROM outbox WHERE {expected}") == [(2,)]


@pytest.mark.parametrize("kind", ["varchar(3)", "enum"])
def test_a_mark_that_its_column_cannot_hold_changes_no_row(outbox, kind):
    declared = kind.replace("enum", "state" if outbox.is_postgres else "enum('NEW', 'DONE')")
    if declared == "state":
        outbox.sql("CREATE TYPE state AS enum ('NEW', 'DONE')")
    outbox.sql(f"ALTER TABLE outbox ADD status {declared} DEFAULT 'NEW'")
    outbox.add("a")
    outbox.configure_for(log=True, mark_sent=True, columns={"sent": {"status": ["SENT"]}})
    outbox.bridge.call("init")
    with table_of(outbox) as table, pytest.raises(SetupError, match="cannot hold the mark 'SENT'"):
        table.mark(list(table.old_rows(10)))
    assert outbox.sql("SELECT status FROM outbox") == [("NEW",)]


def test_a_row_whose_mark_a_check_refuses_keeps_no_other(outbox):
    outbox.sql("ALTER TABLE outbox ADD CHECK (sent_at IS NULL OR message_key <> 'b')")
    outbox.configure_for(log=True, mark_sent=True)
    outbox.add("a", "b", "c")
    outbox.bridge.call("init")
    outbox.drain()
    assert _unmarked(outbox) == ["b"]


def test_check_tries_the_privilege_that_init_grants(outbox):
    role = f"relay_{outbox.topic[-12:]}"
    outbox.sql(
        f"CREATE ROLE {role} LOGIN REPLICATION PASSWORD 'x'"
        if outbox.is_postgres
        else f"CREATE USER {role} IDENTIFIED BY 'x'"
    )
    as_relay = make_url(outbox.url).set(username=role, password="x").render_as_string(False)
    for is_granted in (False, True):
        outbox.configure_for(log=True, mark_sent=is_granted)
        outbox.bridge.call("init", "--relay-role", role)
        outbox.configure_for(log=True, url=as_relay, mark_sent=True)
        checked = outbox.bridge.end_of_call("check", "--connect")
        is_refused = "`mark_sent` needs UPDATE" in " ".join(checked.out.split())
        assert (checked.code, is_refused) == ((0, False) if is_granted else (3, True))
    outbox.add("a")
    assert _unmarked(outbox) == []
