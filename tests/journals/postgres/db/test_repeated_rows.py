"""A row with an earlier event's identity is reported and kept, unless it was only moved."""

from contextlib import closing
from dataclasses import replace

import pytest

from bridge.journals.postgres.db.outbox_table import PostgresOutboxTable
from bridge.journals.postgres.polling import repeated_rows
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, Reading
from tests.journals.outbox_trigger import assert_outdated
from tests.journals.postgres.application import DEBEZIUM, Application, MakeApplication, payloads

PLAIN = DEBEZIUM.partition("\n  PARTITION BY")[0]


def _add(*numbers: int) -> str:
    rows = ", ".join(f"(md5('{n}')::uuid, 'a', '{n}')" for n in numbers)
    return f"INSERT INTO outbox (id, aggregateid, payload) VALUES {rows}"


def _read(reading: Reading) -> tuple[list[str], list[int]]:
    """Return the new payloads, and the numbers of the events that were repeated."""
    pages = [reading.page()]
    while not pages[-1].drained:
        pages.append(reading.page())
    repeated = [key.sequence_nr for page in pages for key in page.repeated]
    return payloads([row for page in pages for row in page.rows]), repeated


def _deletable(app: Application) -> int:
    table = replace(app.table, delete_after_ms=0)
    with closing(PostgresOutboxTable(SqlTarget((APP, NAME), app.url, table))) as rows:
        return sum(bool(row.numbers) for row in rows.old_rows(10))


@pytest.mark.parametrize("ddl", [PLAIN, DEBEZIUM], ids=["plain", "partitioned"])
def test_a_repeated_row_is_reported_and_kept_before_and_after_a_purge(
    application: MakeApplication, ddl: str
) -> None:
    app = application(ddl, "debezium-outbox", "outbox")
    app.init()
    reading = Reading(app)
    app.run(_add(1))
    assert _read(reading) == (["1"], [])
    app.purge(reading)
    app.run(_add(2))
    with app.conn.transaction():
        app.run("DELETE FROM outbox")
        app.run(_add(1, 2, 3))
    assert (_read(reading), _deletable(app)) == ((["2", "3"], [1, 2]), 1)
    app.run(_add(1))
    assert _read(reading) == ([], [1])
    app.purge(reading)
    assert (_read(reading), _deletable(app)) == (([], []), 1)
    assert payloads(app.new_reader().poll())[-2:] == ["2", "3"]


@pytest.mark.parametrize(
    "move",
    [
        "UPDATE outbox SET done = true",
        "WITH moved AS (DELETE FROM outbox_open RETURNING *) INSERT INTO outbox_done"
        " SELECT id, aggregatetype, aggregateid, type, payload, true FROM moved",
    ],
    ids=["update", "delete and insert"],
)
def test_a_moved_row_is_neither_reported_nor_kept(application: MakeApplication, move: str) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.init()
    reading = Reading(app)
    app.run(_add(1, 2))
    reading.poll()
    app.purge(reading)
    app.run(_add(3, 4))
    app.run(move)
    assert (_read(reading), _deletable(app)) == ((["3", "4"], []), 4)


def test_all_repeated_rows_are_counted_and_some_are_named(
    application: MakeApplication, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(repeated_rows, "NAMED_ROWS", 2)
    app = application(PLAIN, "debezium-outbox", "outbox")
    app.init()
    app.run(_add(1, 2, 3, 1, 2, 3))
    assert _read(Reading(app)) == (["1", "2", "3"], [1, 2, 2])


def test_writers_go_on_without_the_purged_keys_or_a_column(application: MakeApplication) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.init()
    home = app.installer().own_schema()
    app.run(f"ALTER TABLE {home}.bridge_purged RENAME TO away")
    app.run(_add(1, 1))
    app.run("UPDATE outbox SET done = true")
    app.run(f"ALTER TABLE {home}.away RENAME TO bridge_purged")
    assert set(_read(Reading(app))[0]) == {"1", "parked"}
    app.run("ALTER TABLE outbox DROP payload")
    assert len(app.run("DELETE FROM outbox RETURNING id")) == 2


def test_a_trigger_that_notes_no_repeats_is_refused_until_init(
    application: MakeApplication,
) -> None:
    app = application(DEBEZIUM, "debezium-outbox", "outbox")
    app.init()
    app.run(
        f"UPDATE {app.installer().own_schema()}.bridge_state"
        " SET value = jsonb_set(value::jsonb, '{format}', '3')::text WHERE key = 'format'"
    )
    assert_outdated(app)
    app.table = replace(app.table, delete_after_ms=0)
    assert_outdated(app)
    app.init()
    assert app.findings("error") == ""
