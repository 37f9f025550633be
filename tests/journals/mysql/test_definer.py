"""The trigger can run, or `check` says that it cannot and `init` repairs it."""

from collections.abc import Callable, Iterator
from contextlib import closing

import pymysql
import pytest

from bridge.errors import SetupError
from bridge.journals.mysql.db.table import MysqlTable
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, Reading, keys
from tests.journals.mysql.foreign import DEBEZIUM, PEKKO
from tests.journals.mysql.subject import ON_MARIADB, MysqlSubject
from tests.journals.outbox_trigger import assert_outdated
from tests.services import MysqlServer
from tests.services.mysql import database_of

Users = Callable[..., tuple[str, MysqlInstaller]]


@pytest.fixture
def user(foreign: MysqlSubject, mysql: MysqlServer) -> Iterator[Users]:
    """Create users with privileges on the journal's database; return name and installer."""
    database, created = database_of(foreign.url), []
    (trusted,) = foreign.run("SELECT @@log_bin_trust_function_creators")[0]
    mysql.run("SET GLOBAL log_bin_trust_function_creators = 1")

    def create(role: str, privileges: str = "") -> tuple[str, MysqlInstaller]:
        name = f"{role}_{database}"[:32]
        mysql.run("CREATE USER %s", name)
        created.append(name)
        if privileges:
            mysql.run(f"GRANT {privileges} ON `{database}`.* TO %s WITH GRANT OPTION", name)
            mysql.run("GRANT PROCESS ON *.* TO %s", name)
        url = foreign.url.replace("root@", f"{name}@")
        return name, MysqlInstaller(SqlTarget((APP, NAME), url, foreign.table))

    yield create
    for name in created:
        mysql.run("DROP USER IF EXISTS %s", name)
    mysql.run("SET GLOBAL log_bin_trust_function_creators = %s", trusted)


def about_the_definer(installer: MysqlInstaller) -> list[str]:
    return [one.severity for one in installer.inspect().findings if " run as " in one.what]


@pytest.mark.parametrize(
    "change",
    [
        "DROP USER %s",
        *(f"REVOKE {one} ON * FROM %s" for one in ("INSERT", "SELECT", "TRIGGER")),
    ],
)
def test_a_relay_s_user_finds_a_definer_that_cannot_run_and_init_replaces_it(
    foreign: MysqlSubject, user: Users, change: str
) -> None:
    (owner, as_owner), (relay, as_relay) = user("owner", "ALL"), user("relay")
    as_owner.install(None)
    foreign.installer().install(relay)
    foreign.commit(("p", 1))
    reading = Reading(foreign)
    assert about_the_definer(as_relay) == []

    foreign.run(change, owner)
    with pytest.raises(pymysql.Error):
        foreign.run("INSERT INTO events VALUES ('p', 2, '{}', 'a', 7)")
    assert about_the_definer(as_relay) == about_the_definer(foreign.installer()) == ["error"]
    assert as_relay.inspect().errors == (), "relays still publish what was copied"
    assert keys(reading.poll()) == [("p", 1)]

    _, as_successor = user("next", "ALL")
    as_successor.install(None)
    foreign.installer().install(relay)
    foreign.commit(("p", 2))
    assert about_the_definer(as_relay) == []
    assert keys(reading.poll()) == [("p", 2)]
    assert foreign.run("SELECT MAX(ordering), COUNT(*) FROM bridge_outbox") == ((2, 2),)


def test_without_the_procedure_check_warns_and_init_takes_the_trigger_over(
    foreign: MysqlSubject, user: Users
) -> None:
    privileges = "CREATE, SELECT, INSERT, UPDATE, DELETE, TRIGGER, LOCK TABLES"
    (owner, as_owner), (_, as_successor) = user("owner", privileges), user("next", privileges)
    as_owner.install(None)
    assert about_the_definer(as_owner) == ["warning"]
    foreign.run("DROP USER %s", owner)
    assert about_the_definer(foreign.installer()) == ["error"]
    as_successor.install(None)
    foreign.commit(("p", 1))
    assert keys(Reading(foreign).poll()) == [("p", 1)]


def test_init_refuses_a_user_whose_trigger_would_fail_writes(
    foreign: MysqlSubject, user: Users
) -> None:
    with pytest.raises(SetupError, match="would fail the application's INSERTs: INSERT"):
        user("weak", "CREATE, SELECT, TRIGGER")[1].install(None)
    assert foreign.run("SHOW TRIGGERS") == ()


@pytest.mark.parametrize("layout", [DEBEZIUM, PEKKO], ids=lambda layout: layout.name)
def test_the_proof_covers_the_tables_of_tags_and_keys(mysql_url: str, layout) -> None:
    table = MysqlTable(layout.name, "outbox", "outbox" if layout is DEBEZIUM else "event_journal")
    with closing(MysqlSubject(mysql_url, table)) as subject:
        for statement in layout.tables:
            subject.run(statement)
        subject.installer().install(None)
        assert about_the_definer(subject.installer()) == []


def test_a_trigger_without_bridge_s_tables_fails_no_write(foreign: MysqlSubject) -> None:
    foreign.installer().install(None)
    foreign.run("RENAME TABLE bridge_outbox TO put_aside")
    with pytest.raises(pymysql.Error, match="bridge_outbox"):  # it may return, without this row
        foreign.run("INSERT INTO events VALUES ('p', 1, '{}', 'a', 7)")
    foreign.run("DROP TABLE bridge_state, bridge_purged")
    foreign.commit(("p", 1))
    assert foreign.installer().inspect().errors


def test_a_trigger_of_format_2_is_refused_until_init(
    foreign: MysqlSubject,
) -> None:
    (create,) = (one for one in foreign.installer().plan(None) if one.startswith("CREATE TRIGGER"))
    foreign.installer().install(None)
    head, _, rest = create.partition("BEGIN\nDECLARE EXIT HANDLER FOR 1146")
    body = rest.partition("RESIGNAL; END IF;\n")[2].removesuffix(";\nEND")
    foreign.run("DROP TRIGGER bridge_outbox_copy")
    foreign.run("DROP PROCEDURE bridge_probe")
    foreign.run("DELETE FROM bridge_state WHERE `key` LIKE 'triggers %%'")
    foreign.run((head + body).replace("%", "%%"))
    foreign.commit(("p", 1))
    assert_outdated(foreign)

    foreign.installer().install(None)
    foreign.commit(("p", 2))
    assert keys(Reading(foreign).poll()) == [("p", 1), ("p", 2)]
    assert "trigger" not in str(foreign.installer().inspect().findings)


@pytest.mark.parametrize(
    ("kind", "warns"), [("TEXT", True), ("VARCHAR(4000)", True), ("MEDIUMTEXT", False)]
)
def test_a_narrow_payload_column_is_warned_of(
    foreign: MysqlSubject, kind: str, warns: bool
) -> None:
    foreign.run(f"ALTER TABLE events MODIFY payload {kind}")
    assert ("cuts a longer payload" in str(foreign.installer().inspect().warnings)) == warns


@ON_MARIADB
def test_a_system_versioned_journal_is_copied_once(foreign: MysqlSubject) -> None:
    foreign.run("ALTER TABLE events ADD SYSTEM VERSIONING")
    foreign.commit(("p", 1))
    foreign.run("UPDATE events SET timestamp = timestamp + 1")
    foreign.installer().install(None)
    foreign.commit(("p", 2))
    foreign.run("UPDATE events SET timestamp = timestamp + 1")
    assert foreign.installer().inspect().errors == ()
    assert keys(Reading(foreign).poll()) == [("p", 1), ("p", 2)]


@ON_MARIADB
def test_binlog_refuses_a_system_versioned_journal(journal: MysqlSubject) -> None:
    journal.run("ALTER TABLE events ADD SYSTEM VERSIONING")
    (found,) = journal.installer().inspect().errors
    assert "is system-versioned" in found.what
    with pytest.raises(SetupError, match="is system-versioned"):
        journal.installer().install(None)


@ON_MARIADB
def test_a_user_who_sees_the_trigger_without_its_privilege_notices_its_loss(
    foreign: MysqlSubject, user: Users
) -> None:
    """MariaDB lists a table's triggers to whoever may write to it, but does not show their text."""
    foreign.installer().install(None)
    (name, _), as_root = user("writer", "ALL"), foreign.url
    foreign.run("REVOKE TRIGGER ON * FROM %s", name)
    foreign.url = as_root.replace("root@", f"{name}@")
    reading = Reading(foreign)
    assert "may not read trigger" in str(foreign.installer().inspect().warnings)
    foreign.url = as_root
    reading.poll()
    foreign.commit(("p", 1))
    foreign.run("DROP TRIGGER bridge_outbox_copy")
    foreign.commit(("p", 2))
    with pytest.raises(SetupError, match="does not exist"):
        reading.page()
