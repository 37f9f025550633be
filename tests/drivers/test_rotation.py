"""A relay follows the credentials in `url_file`, whatever the file holds in between."""

import re
from contextlib import closing

import psycopg
import pytest

from tests.chaos.faults import drop_connections
from tests.hostile.mysql import MYSQL_BRIDGE, MYSQL_BRIDGE_BINLOG
from tests.hostile.targets import BRIDGE, BRIDGE_WAL, GENERIC
from tests.integration.stage import Stage, rows
from tests.service.port import served

_SECRET = "hunter2"
_SLOW = pytest.mark.slow


def _url_of(stage, user):
    return re.sub(r"//[^@]*@", f"//{user}:{_SECRET}@", stage.target.address(stage.url))


def _publish(stage, number):
    with closing(stage.target.connect(stage.url)) as connection:
        stage.target.append(connection, rows("a", 1, start=number))
    stage.wait_for(stage.stored(), 90)


def _rotate(stage, server, users, lock_out):
    """Lock the first user out before the file names the second."""
    file, (old, new) = stage.bridge.config.with_name("url"), (_url_of(stage, u) for u in users)
    file.write_text(old)
    journal = {"url_file": str(file), **stage.target.journal}
    with served(stage.bridge.but_for("journals.orders", journal, "own"), "relay") as relay:
        _publish(stage, 1)
        lock_out(users[0])
        drop_connections(server)
        relay.wait(
            lambda: any(line["code"] == "database-login" for line in relay.lines("failed")),
            "a rejected login",
        )
        assert relay.get("/readyz").status == 503
        for text in (None, "", new[: new.index("@")], new[: new.rindex("/") + 3]):
            before = len(relay.lines("url_file_unusable"))
            file.unlink() if text is None else _replace(file, text)
            relay.wait(lambda n=before: len(relay.lines("url_file_unusable")) > n, "a read")
        _replace(file, new)
        _publish(stage, 2)
        relay.wait_for_state("leading")
        assert _SECRET not in relay.process.printed()
    stage.judge()


def _replace(file, text):
    file.with_name("next").write_text(text)
    file.with_name("next").replace(file)


@pytest.mark.parametrize(
    "target",
    [BRIDGE_WAL, pytest.param(BRIDGE, marks=_SLOW), pytest.param(GENERIC, marks=_SLOW)],
    ids=lambda target: target.name,
)
def test_on_postgres(target, postgres, database_url, kafka, app, tmp_path):
    stage = Stage(tmp_path, database_url, kafka.bootstrap_servers, app, target=target)
    users = [f"{app}_{n}".replace("-", "_") for n in (1, 2)]

    def run(statement):
        with psycopg.connect(database_url, autocommit=True) as connection:
            connection.execute(statement)

    for user in users:
        run(f"CREATE ROLE {user} LOGIN SUPERUSER PASSWORD '{_SECRET}'")
    _rotate(stage, postgres, users, lambda user: run(f"ALTER ROLE {user} NOLOGIN"))


@pytest.mark.parametrize(
    "target", [MYSQL_BRIDGE_BINLOG, pytest.param(MYSQL_BRIDGE, marks=_SLOW)], ids=["binlog", "gaps"]
)
def test_on_mysql(target, logging_mysql, logged_url, kafka, app, tmp_path):
    stage = Stage(tmp_path, logged_url, kafka.bootstrap_servers, app, target=target)
    users = [f"{app}_{n}".replace("-", "_") for n in (1, 2)]
    for user in users:
        logging_mysql.run("CREATE USER %s IDENTIFIED BY %s", user, _SECRET)
        logging_mysql.run("GRANT ALL ON *.* TO %s", user)
    _rotate(stage, logging_mysql, users, lambda user: logging_mysql.run("DROP USER %s", user))
