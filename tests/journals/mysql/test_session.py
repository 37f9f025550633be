"""Connection URLs and the handling of server errors."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import quote

import pytest

from bridge.drivers.failures import DeadlockError
from bridge.errors import ConfigError, SetupError, UnavailableError
from bridge.journals.mysql.db.session import LockWaitError, connect
from bridge.projections import SqlStore
from tests.services import MysqlServer
from tests.services.mysql import database_of
from tests.waiting import wait_until


def _refused(url: str) -> str:
    with pytest.raises((ConfigError, SetupError, UnavailableError)) as caught:
        connect(url, "testing")
    return f"{type(caught.value).__name__}: {caught.value}"


def test_the_url_chooses_the_driver(mysql_url: str) -> None:
    plain = mysql_url.replace("+mysqldb", "")
    drivers = {mysql_url: "MySQLdb", plain: "pymysql"}  # two URLs in `make test-mysqlclient`
    for url, driver in drivers.items():
        with connect(url, "testing") as session:
            assert session._driver.__name__ == driver


def test_any_password_works_and_no_error_shows_it(mysql: MysqlServer, mysql_url: str) -> None:
    name = database_of(mysql_url)
    place = f"127.0.0.1:{mysql.port}/{name}"
    mysql.run("CREATE USER %s IDENTIFIED BY %s", name, "p@ss/w?rd%41#=:")
    mysql.run(f"GRANT SELECT ON `{name}`.* TO `{name}`")
    try:
        secret = "p%40ss%2Fw%3Frd%2541%23%3D%3A"
        with connect(f"mysql://{name}:{secret}@{place}", "testing") as session:
            assert session.value("SELECT DATABASE()") == name
        refusal = _refused(f"mariadb+pymysql://{name}:sesame@{place}")
        assert refusal.startswith("SetupError")
        assert "sesame" not in refusal
        assert "correct the database" in _refused(f"mysql://root@127.0.0.1:{mysql.port}/nowhere")
        assert "not installed" in _refused(f"mariadb+mariadbconnector://root@{place}")
        for option in ("no_such_option=1", "compress=true", "ssl=true"):
            assert "query parameters" in _refused(f"mysql://root@{place}?{option}")
    finally:
        mysql.run("DROP USER %s", name)


@pytest.mark.parametrize("password", ["grün", "9 €"])
def test_a_password_is_sent_in_utf_8(mysql: MysqlServer, mysql_url: str, password: str) -> None:
    name = database_of(mysql_url)
    url = f"mysql://{name}:{quote(password)}@127.0.0.1:{mysql.port}/{name}"

    async def offsets():
        async with SqlStore(url) as store:
            return await store.stored("totals")

    mysql.run("CREATE USER %s IDENTIFIED BY %s", name, password)
    mysql.run(f"GRANT ALL ON `{name}`.* TO `{name}`")
    try:
        with connect(url, "testing") as session:
            assert session.value("SELECT DATABASE()") == name
        assert asyncio.run(offsets()) == {}
    finally:
        mysql.run("DROP USER %s", name)


def test_a_lock_timeout_leaves_the_session_usable(mysql_url: str) -> None:
    with connect(mysql_url, "one") as one, connect(mysql_url, "other") as other:
        one.rows("CREATE TABLE numbers (n INT PRIMARY KEY)")
        one.rows("INSERT INTO numbers VALUES (1)")
        other.rows("SET SESSION innodb_lock_wait_timeout = 1")
        with one.transaction():
            one.rows("UPDATE numbers SET n = 2")
            with pytest.raises(LockWaitError, match="other"):
                other.rows("UPDATE numbers SET n = 3")
        other.rows("UPDATE numbers SET n = 4")
        assert one.value("SELECT n FROM numbers") == 4


def test_a_deadlock_with_a_schema_change_is_told_from_an_outage(mysql_url: str) -> None:
    waits = (
        "SELECT 1 FROM information_schema.processlist"
        " WHERE id = %(id)s AND state = 'Waiting for table metadata lock'"
    )
    with (
        connect(mysql_url, "altering") as admin,
        ThreadPoolExecutor(1) as pool,
        connect(mysql_url, "reading") as reader,
    ):
        admin.rows("CREATE TABLE numbers (n INT PRIMARY KEY)")
        with reader.transaction():
            reader.rows("SELECT n FROM numbers")
            altered = pool.submit(admin.rows, "ALTER TABLE numbers ADD note TEXT")
            wait_until(lambda: reader.rows(waits, {"id": admin.id}), 60, "ALTER TABLE waits")
            with pytest.raises(DeadlockError):
                reader.rows("SELECT n FROM numbers FOR UPDATE")
        altered.result()
