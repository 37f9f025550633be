"""Connections to a MariaDB that has TLS and passwords."""

import asyncio

import pytest

from bridge.drivers import failures
from bridge.errors import SetupError
from bridge.journals.mysql.db.session import connect
from bridge.projections import SqlStore
from tests.drivers.probes import (
    BAD_URL,
    CONNECTED,
    HOST,
    LOGIN,
    OUTAGE,
    PRIVILEGE,
    SECRET,
    TLS,
    UNKNOWN,
    counter,
    init,
    outcome,
)
from tests.services.database_tls import SERVER_NAME, tls_files
from tests.services.mysql import USES_MYSQLCLIENT, database_of
from tests.services.mysql_local import find_mariadb, local_mariadb

each_adapter = pytest.mark.parametrize("probe", [init, counter])


@pytest.fixture(scope="module")
def files():
    return tls_files()


@pytest.fixture(scope="module")
def tls_mariadb(files):
    with local_mariadb(find_mariadb(), {"ssl-cert": files.cert, "ssl-key": files.key}) as server:
        server.run(f"CREATE USER relay, guest IDENTIFIED BY '{SECRET}'")
        server.run(f"ALTER USER relay IDENTIFIED BY '{SECRET}' REQUIRE SSL")
        server.run("GRANT ALL ON *.* TO relay")
        yield server


@pytest.fixture
def url(tls_mariadb, files, closed_port, dns):
    """Builds a URL that works, except for the parts that are given."""
    dns["other.test"] = "127.0.0.1"
    fresh = database_of(tls_mariadb.create_database())

    def build(
        login=f"relay:{SECRET}",
        host="127.0.0.1:{port}",
        database=fresh,
        options="ssl_ca={files.ca}",
    ):
        text = f"mysql+pymysql://{login}@{host}/{database}?{options}"
        return text.format(port=tls_mariadb.port, closed=closed_port, files=files)

    return build


@each_adapter
@pytest.mark.parametrize(
    ("parts", "expected"),
    [
        ({}, CONNECTED),
        ({"options": "ssl_ca={files.ca}&ssl_verify_cert=true&ssl_verify_identity=true"}, CONNECTED),
        ({"login": f"relay:{SECRET}x"}, LOGIN),
        ({"login": "relay:%E2%82%AC"}, LOGIN),
        ({"login": f"nobody:{SECRET}"}, LOGIN),
        ({"options": "ssl_ca={files.other_ca}"}, TLS),
        ({"options": "ssl_ca={files.ca}.absent"}, TLS),
        ({"host": "other.test:{port}"}, TLS),
        ({"host": "gone.test:{port}"}, HOST),
        ({"database": "absent"}, UNKNOWN),
        ({"login": f"guest:{SECRET}"}, PRIVILEGE),
        ({"options": "sslmode=require"}, BAD_URL),
        ({"options": "connect_timeout=soon"}, BAD_URL),
        ({"host": "127.0.0.1:{closed}"}, OUTAGE),
    ],
    ids=str,
)
def test_the_cause_is_named(probe, url, parts, expected):
    assert outcome(probe, url(**parts)) == expected


@each_adapter
def test_a_name_that_resolved_before_is_an_outage(probe, url, dns):
    address = url(host=SERVER_NAME + ":{port}")
    dns[SERVER_NAME] = "127.0.0.1"
    assert outcome(probe, address) == CONNECTED
    del dns[SERVER_NAME]
    assert outcome(probe, address) == OUTAGE


def test_a_ca_never_falls_back_to_clear_text(shared_mysql, files):
    port = shared_mysql("mariadb").port
    assert outcome(init, f"mysql://root@127.0.0.1:{port}/absent?ssl_ca={files.ca}") == TLS


@each_adapter
def test_a_handshake_has_a_timeout(probe, silent_server, monkeypatch):
    monkeypatch.setattr(failures, "CONNECT_TIMEOUT_S", 1)
    port = silent_server.getsockname()[1]
    assert outcome(probe, f"mysql://relay@127.0.0.1:{port}/shop") == OUTAGE


def test_a_statement_may_take_longer_than_the_handshake(url):
    with connect(url(options="connect_timeout=3"), "test") as session:
        assert session.value("SELECT SLEEP(3.5)") == 0


def test_a_journal_uses_tls_if_the_server_offers_it(url):
    address = url(options="").replace("pymysql", "mysqldb" if USES_MYSQLCLIENT else "pymysql")
    assert outcome(init, address) == CONNECTED  # the user requires it


def test_a_read_model_uses_tls_if_the_server_offers_it(url):
    async def open_store(options):
        async with SqlStore(url(options=options)):
            pass

    asyncio.run(open_store(""))  # the user requires it
    with pytest.raises(SetupError, match="denied"):
        asyncio.run(open_store("ssl_disabled=true"))
