"""`init` and `check` try the server and the relay's privileges, and a refusal leaves no trigger."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from bridge.errors import SetupError
from bridge.journals.mysql.setup.installer import MysqlInstaller
from bridge.journals.shared.factories import SqlTarget
from tests.contracts.journal_subject import APP, NAME, Reading
from tests.journals.mysql.subject import ACTOR_TS, BRIDGE, MysqlSubject
from tests.logs.capture import capture_logs
from tests.services.managed import as_user
from tests.services.mysql import MysqlServer, database_of


@pytest.fixture
def users(foreign: MysqlSubject, mysql: MysqlServer) -> Iterator[tuple[str, str]]:
    """An administrator that may pass on no global privilege, and a relay's user."""
    database = database_of(foreign.url)
    admin, relay = f"admin_{database}", f"relay_{database}"
    mysql.run("CREATE USER %s, %s", admin, relay)
    mysql.run("GRANT SUPER ON *.* TO %s", admin)
    mysql.run(f"GRANT ALL ON `{database}`.* TO %s WITH GRANT OPTION", admin)
    yield admin, relay
    mysql.run("DROP USER %s, %s", admin, relay)


def _installer(subject: MysqlSubject, user: str) -> MysqlInstaller:
    return MysqlInstaller(SqlTarget((APP, NAME), as_user(subject.url, user), ACTOR_TS))


def test_a_refused_optional_grant_is_a_warning(foreign, users) -> None:
    admin, relay = users
    with capture_logs() as logs:
        _installer(foreign, admin).install(relay)
    assert any("GRANT PROCESS" in log["what"] for log in logs)
    assert _installer(foreign, relay).inspect().errors == ()


def test_a_refused_grant_leaves_no_trigger(foreign, users) -> None:
    admin, relay = users
    foreign.run("REVOKE GRANT OPTION ON * FROM %s", admin)
    with pytest.raises(SetupError, match="WITH GRANT OPTION"):
        _installer(foreign, admin).install(relay)
    assert not foreign.run("SHOW TRIGGERS")


def test_check_tries_each_privilege(foreign, users) -> None:
    _, relay = users
    foreign.installer().install(relay)
    for privilege, on, severity in [
        ("UPDATE", "bridge_state", "error"),
        ("INSERT", "bridge_state", "error"),
        ("SELECT", "bridge_purged", "error"),
        ("DELETE", "bridge_outbox", "warning"),
        ("CREATE TEMPORARY TABLES", "*", "error"),
    ]:
        assert not [
            one for one in _installer(foreign, relay).inspect().findings if "lacks" in one.what
        ]
        foreign.run(f"REVOKE {privilege} ON {on} FROM %s", relay)
        found = _installer(foreign, relay).inspect().findings
        assert [one.severity for one in found if f"lacks {privilege}" in one.what] == [severity]
        foreign.run(f"GRANT {privilege} ON {on} TO %s", relay)


def test_temporary_tables_are_required_only_before_the_first_run(foreign, users) -> None:
    _, relay = users
    foreign.installer().install(relay)
    Reading(foreign).journal.close()
    foreign.run("REVOKE CREATE TEMPORARY TABLES ON * FROM %s", relay)
    found = _installer(foreign, relay).inspect().findings
    assert [one.severity for one in found if "TEMPORARY" in one.what] == ["warning"]


def test_a_server_with_innodb_read_only_is_no_primary(private_mysql) -> None:
    server = private_mysql()
    with closing(MysqlSubject(server.create_database(), BRIDGE)) as subject:
        subject.installer().install(None)
        server.stop()
        server._runner._command.append("--innodb-read-only")
        server.start()
        assert "read-only" in subject.installer().inspect().errors[0].what
        for action in (lambda: subject.installer().install(None), lambda: Reading(subject)):
            with pytest.raises(SetupError, match="the server is read-only"):
                action()
