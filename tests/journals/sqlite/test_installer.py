"""Installing, inspecting and uninstalling on a SQLite file."""

import sqlite3
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

from bridge.errors import SetupError
from bridge.journals.shared.factories import SqlTarget
from bridge.journals.sqlite.db.table import SqliteTable
from bridge.journals.sqlite.setup.installer import SqliteInstaller
from tests.contracts.journal_subject import Reading
from tests.journals.dumps import schema_dump
from tests.journals.outbox_trigger import assert_outdated
from tests.journals.sqlite.subject import SqliteSubject


def test_installing_again_changes_nothing(foreign: SqliteSubject) -> None:
    foreign.installer().install(None)
    foreign.commit(("p", 1))
    before = schema_dump(foreign.url), foreign.run("SELECT * FROM bridge_state ORDER BY key")
    foreign.installer().install(None)
    assert (
        schema_dump(foreign.url),
        foreign.run("SELECT * FROM bridge_state ORDER BY key"),
    ) == before
    assert foreign.installer().inspect().findings == ()


def test_a_trigger_of_format_2_is_refused_until_init(foreign: SqliteSubject) -> None:
    foreign.installer().install(None)
    foreign.run("DROP TRIGGER bridge_outbox_copy")
    foreign.run(foreign.table.trigger.replace("/* format 4 */", "/* format 2 */"))
    assert_outdated(foreign)
    foreign.installer().install(None)
    assert foreign.installer().inspect().findings == ()


def test_uninstalling_leaves_the_foreign_schema_as_it_was(foreign: SqliteSubject) -> None:
    before = schema_dump(foreign.url)
    foreign.installer().install(None)
    foreign.commit(("p", 1))
    Reading(foreign).poll()
    assert schema_dump(foreign.url) != before
    foreign.close()
    foreign.installer().uninstall(None, drop_events=False)
    assert schema_dump(foreign.url) == before
    assert foreign.run("SELECT count(*) FROM events") == [(1,)]
    foreign.installer().uninstall(None, drop_events=False)


def test_plans_match_the_executed_statements(foreign: SqliteSubject) -> None:
    before = schema_dump(foreign.url)
    plan = foreign.installer().plan(None)
    assert schema_dump(foreign.url) == before
    for statement in plan:
        foreign.run(statement)
    by_hand = schema_dump(foreign.url)
    foreign.installer().install(None)
    assert schema_dump(foreign.url) == by_hand
    for statement in foreign.installer().removal_plan(None, drop_events=False):
        foreign.run(statement)
    assert schema_dump(foreign.url) == before


def test_bridge_events_is_dropped_only_on_request(ours: SqliteSubject) -> None:
    ours.commit(("p", 1))
    with pytest.raises(SetupError, match="holds events"):
        ours.installer().uninstall(None, drop_events=False)
    assert ours.run("SELECT count(*) FROM bridge_events") == [(1,)]
    assert "only if it is empty" in ours.installer().removal_plan(None, drop_events=False)[0]
    ours.installer().uninstall(None, drop_events=True)
    assert schema_dump(ours.url) == ""


@pytest.mark.parametrize(
    ("key", "ending", "what"),
    [
        ("ordering INTEGER PRIMARY KEY -- AUTOINCREMENT", "", "not AUTOINCREMENT"),
        (
            "ordering INTEGER PRIMARY KEY /* AUTOINCREMENT */ DEFAULT 'AUTOINCREMENT'",
            "",
            "not AUTO",
        ),
        ("ordering INTEGER PRIMARY KEY", "WITHOUT ROWID", "WITHOUT ROWID"),
        ("nr INTEGER PRIMARY KEY AUTOINCREMENT, ordering", "", "not AUTOINCREMENT"),
    ],
)
def test_an_ordering_column_that_may_reuse_ids_is_refused(
    ours: SqliteSubject, key: str, ending: str, what: str
) -> None:
    ours.run("DROP TABLE bridge_events")
    ours.run(
        f"CREATE TABLE bridge_events ({key}\n, persistence_id, sequence_nr, event_type,"
        f" content_type, payload, tags, metadata, timestamp_ms) {ending}"
    )
    with pytest.raises(SetupError, match=what):
        ours.installer().install(None)
    with pytest.raises(SetupError, match=what):
        ours.journal().attach(None)


def test_missing_columns_are_named(ours: SqliteSubject) -> None:
    ours.run("ALTER TABLE bridge_events DROP COLUMN metadata")
    with pytest.raises(SetupError, match="column metadata"):
        ours.installer().install(None)
    assert ["metadata" in finding.what for finding in ours.installer().inspect().errors] == [True]


def test_a_foreign_table_must_exist(foreign: SqliteSubject) -> None:
    foreign.run("DROP TABLE events")
    with pytest.raises(SetupError, match="table events does not exist"):
        foreign.installer().install(None)


def test_a_file_supports_only_one_foreign_journal(foreign: SqliteSubject) -> None:
    foreign.installer().install(None)
    foreign.run("CREATE TABLE others AS SELECT * FROM events")
    table = SqliteTable("actor-ts", "outbox", "others")
    others = SqliteInstaller(SqlTarget(("app", "others"), foreign.url, table))
    with pytest.raises(SetupError, match="for table events"):
        others.install(None)
    with pytest.raises(SetupError, match="for table events"):
        others.uninstall(None, drop_events=False)
    (found,) = others.inspect().errors
    assert "is on table events" in found.what


def test_a_key_that_equates_different_ids_is_warned_of(foreign: SqliteSubject) -> None:
    foreign.run("DROP TABLE events")
    foreign.run(
        "CREATE TABLE events (persistence_id TEXT COLLATE NOCASE, sequence_nr INTEGER,"
        " payload TEXT, tags TEXT, timestamp INTEGER, PRIMARY KEY (persistence_id, sequence_nr))"
    )
    foreign.installer().install(None)
    [found] = foreign.installer().inspect().findings
    assert (found.severity, "collation NOCASE treats different ids as equal" in found.what) == (
        "warning",
        True,
    )


def test_installing_waits_for_a_writer_longer_than_a_relay_would(
    foreign: SqliteSubject, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("bridge.journals.sqlite.db.connection.BUSY_TIMEOUT_S", 0.0)
    writing = foreign.begin()
    writing.append("p", 1)
    with ThreadPoolExecutor(1) as pool:
        installing = pool.submit(foreign.installer().install, None)
        assert wait([installing], timeout=0.5).not_done
        writing.commit()
        installing.result()
    assert foreign.installer().inspect().findings == ()


def test_a_missing_trigger_is_found_and_its_rows_are_counted(foreign: SqliteSubject) -> None:
    foreign.commit(("history", 1))
    foreign.installer().install(None)
    foreign.commit(("seen", 1))
    assert foreign.installer().bypassed(100) == 0
    foreign.run("DROP TRIGGER bridge_outbox_copy")
    foreign.commit(("unseen", 1), ("unseen", 2))
    (found,) = foreign.installer().inspect().errors
    assert "trigger bridge_outbox_copy does not exist" in found.what
    assert foreign.installer().bypassed(100) == 2
    assert foreign.installer().bypassed(1) == 1
    foreign.installer().accept_bypassed()
    assert foreign.installer().bypassed(100) == 0


def test_roles_are_refused(ours: SqliteSubject) -> None:
    with pytest.raises(SetupError, match="no roles"):
        ours.installer().install("relay")


def test_a_table_without_rowids_can_be_installed_on(foreign: SqliteSubject) -> None:
    foreign.run("DROP TABLE events")
    foreign.run(
        "CREATE TABLE events (persistence_id TEXT, sequence_nr INTEGER, payload TEXT, tags TEXT,"
        " timestamp INTEGER, PRIMARY KEY (persistence_id, sequence_nr)) WITHOUT ROWID"
    )
    foreign.installer().install(None)
    foreign.commit(("p", 1))
    assert len(Reading(foreign).poll()) == 1
    assert foreign.installer().bypassed(100) == 0


@pytest.mark.parametrize(
    ("fault", "says"),
    [
        ("ALTER TABLE bridge_outbox ADD tenant TEXT NOT NULL", "column tenant of bridge_outbox"),
        ("ALTER TABLE bridge_purged DROP last_nr", "no such column: noted.last_nr"),
    ],
)
def test_a_trigger_that_cannot_run_is_reported(
    foreign: SqliteSubject, fault: str, says: str
) -> None:
    foreign.installer().install(None)
    [(trigger,)] = foreign.run("SELECT sql FROM sqlite_master WHERE type = 'trigger'")
    for statement in ("DROP TRIGGER bridge_outbox_copy", fault, str(trigger)):  # a table rebuild
        foreign.run(statement)
    with pytest.raises(sqlite3.DatabaseError):
        foreign.run("INSERT INTO events VALUES ('p', 1, '', '', 1)")
    [problem] = foreign.installer().inspect().errors
    assert "cannot run" in problem.what
    assert says in problem.what


def test_a_function_of_the_application_is_no_fault(foreign: SqliteSubject) -> None:
    foreign.installer().install(None)
    foreign.run("CREATE TRIGGER theirs AFTER INSERT ON events BEGIN SELECT notify_app(); END")
    assert foreign.installer().inspect().findings == ()
