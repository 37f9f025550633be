"""Rows that are moved or inserted again stay one event, with or without sequence numbers."""

import pytest

from bridge.errors import SetupError
from tests.contracts.journal_subject import Reading, keys
from tests.journals.postgres.application import DEBEZIUM, MARTEN, MakeApplication, payloads
from tests.logs.capture import capture_logs

ADD = "INSERT INTO outbox (aggregateid, payload) VALUES (%s, %s)"
APPEND = "INSERT INTO mt_events (stream_id, version, bdata) VALUES ('s', %s, %s)"


def test_a_moved_row_is_one_event_also_after_a_purge(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.run(ADD, "a", "1")
    app.init()
    app.run(ADD, "a", "2")
    app.run("UPDATE outbox SET done = true")
    reading = Reading(app)
    first = reading.poll()
    assert payloads(first) == ["1", "2"]
    for payload in ("3", "4"):
        app.purge(reading)
        app.run("UPDATE outbox SET done = NOT done")
        app.run(ADD, "b", payload)
        assert app.health().lag(reading.cursor.position, 10).rows == 1
        first += reading.poll()
    assert payloads(first) == ["1", "2", "3", "4"]
    app.run("DELETE FROM outbox WHERE payload::text = '1'")
    assert [row[:3] for row in app.new_reader().poll()] == [row[:3] for row in first[1:]]


def test_an_id_that_is_used_again_drops_no_event(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.init()
    for event_id, payload in (("md5('')", 1), ("md5('')", 2), ("NULL", 3), ("NULL", 3)):
        app.run(f"INSERT INTO outbox VALUES ({event_id}::uuid, 't', 'a', 'T', '{payload}')")
    app.run(ADD, None, "4")
    assert payloads(Reading(app).poll()) == ["1", "2", "3", "3", "parked"]


def test_waiting_rows_keep_their_order_in_reused_space(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    for pid, payload in (("old", "0"), ("old", "0"), ("a", "1")):
        app.run(ADD, pid, payload)
    app.run("DELETE FROM outbox WHERE aggregateid = 'old'")
    app.run("VACUUM outbox")
    with app.conn.transaction():
        app.run(ADD, "a", "2")
        app.run(ADD, "a", "3")
    app.init()
    assert payloads(Reading(app).poll()) == ["1", "2", "3"]


def test_init_copies_rows_that_a_disabled_trigger_missed(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.init()
    app.run(ADD, "a", "1")
    reading = Reading(app)
    reading.poll()
    app.purge(reading)
    app.run("ALTER TABLE outbox DISABLE TRIGGER USER")
    app.run(ADD, "a", "2")
    with pytest.raises(SetupError, match="is disabled"):
        reading.page()
    app.init()
    reading.restart()
    assert payloads(reading.poll()) == ["2"]


def test_a_new_reader_warns_of_rows_without_identity(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox", headers=[])
    app.init()
    app.run(ADD, "a", "1")
    reading = Reading(app)
    reading.poll()
    app.purge(reading)
    with capture_logs() as logs:
        assert app.new_reader().poll() == []
    assert [(log["event"], log["rows"]) for log in logs] == [("purged_rows_left_out", 1)]


@pytest.mark.parametrize(
    "archive",
    [
        "UPDATE mt_events SET is_archived = true",
        "INSERT INTO cold SELECT seq_id, id, stream_id, version, data, bdata, type, timestamp,"
        " tenant_id, mt_dotnet_type, true FROM hot; DELETE FROM hot",
    ],
)
def test_an_archived_marten_stream_is_not_published_again(
    application: MakeApplication, archive: str
) -> None:
    app = application(MARTEN, "marten", "outbox")
    app.run(APPEND, 1, None)
    app.init()
    app.run(APPEND, 2, None)
    reading = Reading(app)
    assert keys(reading.poll()) == [("s", 1), ("s", 2)]
    app.run(archive)
    assert reading.poll() == []
    assert app.installer().bypassed(10) == 0
    assert keys(app.new_reader().poll()) == [("s", 1), ("s", 2)]


@pytest.mark.parametrize("how", ["outbox", "columns"])
def test_a_binary_marten_event_keeps_its_body(application: MakeApplication, how: str) -> None:
    app = application(MARTEN, "marten", how)
    app.run(APPEND, 1, b"\0" * 50_000)
    app.init()
    app.run(APPEND, 2, b"\xff")
    app.run(APPEND, 3, None)
    assert [(row.payload, row.content_type) for row in Reading(app).poll()] == [
        (b"\0" * 50_000, "application/octet-stream"),
        (b"\xff", "application/octet-stream"),
        (b"{}", "application/json"),
    ]


def test_marten_adds_its_binary_column_later(application: MakeApplication) -> None:
    app = application(MARTEN.replace("bdata bytea,", ""), "marten", "outbox")
    app.init()
    reading = Reading(app)
    reading.poll()
    app.run("ALTER TABLE mt_events ADD bdata bytea")
    app.run(APPEND, 1, b"body")
    with pytest.raises(SetupError, match=r"column bdata .* was added"):
        reading.page()
    app.init()
    reading.restart()
    assert payloads(reading.poll()) == ["body"]
