"""Installing, inspecting and uninstalling while other sessions write to the database."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from threading import Event
from types import SimpleNamespace

import pytest

from bridge.errors import ConfigError, SetupError
from bridge.journals.mysql.db.server import check_server
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.journals.dumps import schema_dump
from tests.journals.mysql.subject import ACTOR_TS, Client, MysqlSubject
from tests.services import MysqlServer
from tests.services.mysql import database_of
from tests.waiting import wait_until

_WAITING_FOR_A_TABLE = """SELECT 1 FROM information_schema.processlist
WHERE db = DATABASE() AND state = 'Waiting for table metadata lock'"""


def test_installing_again_changes_nothing(foreign: MysqlSubject) -> None:
    foreign.installer().install(None)
    foreign.commit(("p", 1))
    before = schema_dump(foreign.url), foreign.run("SELECT * FROM bridge_state ORDER BY `key`")
    foreign.installer().install(None)
    assert (
        schema_dump(foreign.url),
        foreign.run("SELECT * FROM bridge_state ORDER BY `key`"),
    ) == before


def test_plans_match_the_executed_statements_and_restore_the_journal(foreign: MysqlSubject) -> None:
    before = schema_dump(foreign.url)
    plan = foreign.installer().plan(None)
    assert schema_dump(foreign.url) == before
    for statement in plan:
        foreign.run(statement)
    by_hand = schema_dump(foreign.url)
    foreign.installer().install(None)
    assert schema_dump(foreign.url) == by_hand != before
    for statement in foreign.installer().removal_plan(None, drop_events=False):
        foreign.run(statement)
    assert schema_dump(foreign.url) == before
    foreign.installer().install(None)
    foreign.installer().uninstall(None, drop_events=False)
    assert schema_dump(foreign.url) == before


def test_a_table_may_have_any_name(foreign: MysqlSubject) -> None:
    foreign.commit(("old", 1))
    foreign.run("RENAME TABLE events TO `100%% ``ours'`")
    foreign.table = MysqlTable("actor-ts", "outbox", "100% `ours'")
    foreign.installer().install(None)
    foreign.run("INSERT INTO `100%% ``ours'` VALUES ('new', 1, '{}', 'a', 7)")
    assert keys(Reading(foreign).poll()) == [("old", 1), ("new", 1)]
    for statement in foreign.installer().removal_plan(None, drop_events=False):
        foreign.run(statement.replace("%", "%%"))
    assert len(foreign.run("SHOW TABLES")) == 1


def test_a_database_supports_only_one_foreign_journal(foreign: MysqlSubject) -> None:
    foreign.installer().install(None)
    foreign.run("CREATE TABLE others LIKE events")
    others = MysqlInstaller(
        SqlTarget((APP, "others"), foreign.url, MysqlTable("actor-ts", "outbox", "others"))
    )
    with pytest.raises(SetupError, match="for table events"):
        others.install(None)
    with pytest.raises(SetupError, match="for table events"):
        others.uninstall(None, drop_events=False)
    assert "is on table events" in others.inspect().errors[0].what


def test_bridge_events_is_dropped_only_on_request(ours: MysqlSubject) -> None:
    ours.commit(("p", 1))
    with pytest.raises(SetupError, match="holds events"):
        ours.installer().uninstall(None, drop_events=False)
    ours.installer().uninstall(None, drop_events=True)
    assert schema_dump(ours.url) == ""


@contextmanager
def _writing(subject: MysqlSubject, *entities: str) -> Iterator[dict[str, int]]:
    """Run one writer per entity, each with a transaction open nearly all the time.

    Afterwards the yielded dict holds each entity's last sequence number.
    """
    heads = dict.fromkeys(entities, 0)
    done = Event()

    def write(entity: str) -> None:
        while not done.is_set():
            subject.commit((entity, heads[entity] + 1))
            heads[entity] += 1

    with ThreadPoolExecutor(len(entities)) as pool:
        writers = [pool.submit(write, entity) for entity in entities]
        try:
            wait_until(lambda: all(heads.values()), what="all of them write")
            yield heads
        finally:
            done.set()
        for writer in writers:
            writer.result(timeout=30)


def test_it_is_installed_and_removed_while_others_write(foreign: MysqlSubject) -> None:
    before = schema_dump(foreign.url)
    with _writing(foreign, "a", "b") as heads:
        foreign.installer().install(None)
        wait_until(lambda: len(foreign.run("SELECT 1 FROM bridge_outbox")) > 10, what="copies")
    assert foreign.installer().bypassed(10) == 0
    found = keys(Reading(foreign).poll())
    assert sorted(found) == [(pid, nr + 1) for pid in sorted(heads) for nr in range(heads[pid])]
    for entity in heads:
        numbers = [nr for pid, nr in found if pid == entity]
        assert numbers == sorted(numbers)
    with _writing(foreign, "c", "d"):
        foreign.installer().uninstall(None, drop_events=False)
    assert schema_dump(foreign.url) == before


def test_bypassed_rows_are_counted(foreign: MysqlSubject) -> None:
    foreign.commit(("p", 1), timestamp_ms=5)
    foreign.installer().install(None)
    foreign.run("DROP TRIGGER bridge_outbox_copy")
    assert "does not exist" in foreign.installer().inspect().errors[0].what
    foreign.commit(("p", 2), timestamp_ms=6)
    foreign.installer().install(None)
    assert foreign.installer().bypassed(10) == 1


def test_a_journal_in_another_character_set_is_read_as_utf_8(mysql_url: str) -> None:
    subject = MysqlSubject(mysql_url, ACTOR_TS)
    subject.run("ALTER TABLE events CONVERT TO CHARACTER SET latin1")
    writing = subject.begin()
    writing.append("Köln", 1, payload='"é"'.encode(), tags=("grün",))
    writing.commit()
    subject.installer().install(None)
    writing = subject.begin()
    writing.append("köln", 2, payload='"é"'.encode(), tags=("grün",))
    writing.append("köln ", 3)
    writing.commit()
    reading = Reading(subject)
    rows = reading.poll()
    assert keys(rows) == [("Köln", 1), ("köln", 2), ("köln ", 3)]
    assert [(row.payload, row.tags) for row in rows[:2]] == [('"é"'.encode(), ("grün",))] * 2
    assert [keys(reading.journal.read_entity(pid, 1, 9)[0]) for pid in ("Köln", "köln")] == [
        [("Köln", 1)],
        [("köln", 2)],
    ]
    warnings = subject.installer().inspect().warnings
    assert any("differ in case" in finding.what for finding in warnings)
    subject.close()


def test_the_privileges_that_init_grants_suffice_and_missing_process_is_reported(
    foreign: MysqlSubject, mysql: MysqlServer
) -> None:
    foreign.commit(("old", 1))
    user = database_of(foreign.url)
    mysql.run("CREATE USER %s", user)
    try:
        foreign.installer().install(user)
        foreign.commit(("new", 1))
        foreign.url = foreign.url.replace("root@", f"{user}@")
        relay = MysqlInstaller(SqlTarget((APP, NAME), foreign.url, ACTOR_TS))
        assert all("may not see" not in finding.what for finding in relay.inspect().findings)
        assert relay.inspect().errors == ()
        reading = Reading(foreign)
        assert keys(reading.poll()) == [("old", 1), ("new", 1)]
        reading.renew_witness()
        mysql.run("REVOKE PROCESS ON *.* FROM %s", user)
        reading.restart()
        assert any("may not see" in finding.what for finding in relay.inspect().warnings)
    finally:
        foreign.close()
        mysql.run("DROP USER %s", user)


_SOUND = {
    "version": "10.11.6-MariaDB-log",
    "read_only": "OFF",
    "wsrep_on": "OFF",
    "auto_increment_increment": "1",
    "innodb_flush_log_at_trx_commit": "1",
}


@pytest.mark.parametrize(
    ("setting", "value", "severity", "what"),
    [
        ("version", "8.0.36", None, ""),
        ("version", "10.5.9-MariaDB", "error", "too old"),
        ("version", "5.7.44", "error", "too old"),
        ("read_only", "ON", "error", "read-only"),
        ("wsrep_on", "ON", "error", "Galera"),
        ("auto_increment_increment", "2", "warning", "auto_increment_increment is 2"),
        ("innodb_flush_log_at_trx_commit", "2", "warning", "later"),
    ],
)
def test_server_settings_are_checked(
    setting: str, value: str, severity: str | None, what: str
) -> None:
    found = list(check_server({**_SOUND, setting: value}, reports_flushed=True))
    assert [finding.severity for finding in found] == ([severity] if severity else [])
    assert all(what in finding.what for finding in found)


def test_a_server_that_neither_flushes_nor_reports_its_flushes_is_refused() -> None:
    settings = {**_SOUND, "version": "8.4.2", "innodb_flush_log_at_trx_commit": "2"}
    assert [f.severity for f in check_server(settings, reports_flushed=False)] == ["error"]


def test_unsupported_installations_are_refused() -> None:
    with pytest.raises(ConfigError, match="columns"):
        MysqlTable("actor-ts", "columns", "events")
    with pytest.raises(ConfigError, match="bridge_events"):
        MysqlTable("bridge", None, "events")


@pytest.mark.parametrize("removing", [False, True], ids=["init", "uninstall"])
def test_installing_the_trigger_does_not_deadlock_a_writer_that_reads_first(
    foreign: MysqlSubject, removing: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the installer queued for the lock, the insert would deadlock and the server would roll the
    writer back.
    """
    gave_way, written = Event(), Event()

    def pause(_seconds: float) -> None:
        gave_way.set()
        written.wait(60)

    if removing:
        foreign.installer().install(None)
    monkeypatch.setattr("tenacity.nap.time", SimpleNamespace(sleep=pause))
    monkeypatch.setattr("tenacity.time", SimpleNamespace(monotonic=lambda: 0.0))
    installer = foreign.installer()
    change = partial(installer.uninstall, drop_events=False) if removing else installer.install
    with ThreadPoolExecutor(1) as pool, closing(Client(foreign.url)) as writer:
        writer.execute("BEGIN")
        writer.execute("SELECT max(sequence_nr) FROM events WHERE persistence_id = 'p'")
        changed = pool.submit(change, None)
        wait_until(lambda: gave_way.is_set() or foreign.run(_WAITING_FOR_A_TABLE), 60, "a try")
        writer.execute("INSERT INTO events VALUES ('p', 1, '{}', 'a', 1)")
        writer.execute("COMMIT")
        written.set()
        changed.result(60)
    assert bool(foreign.run("SHOW TRIGGERS")) != removing
