"""Connections to a PostgreSQL that requires TLS and passwords."""

import asyncio
import getpass
import os
import socket
from contextlib import closing

import psycopg
import pytest

from bridge.drivers import failures
from bridge.errors import SetupError, UnavailableError
from bridge.journals.generic.session import GenericSession
from bridge.journals.postgres.db.connection import connect, database_errors
from bridge.journals.postgres.wal.stream.connection import WalStream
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
    store,
)
from tests.integration.forwarder import Forwarder
from tests.integration.standby import standby_of
from tests.services.database_tls import SERVER_NAME, tls_files
from tests.services.postgres import find_postgres_binaries, local_postgres
from tests.waiting import wait_until

each_adapter = pytest.mark.parametrize("probe", [init, counter, store])

_HBA = """\
host all,replication postgres 127.0.0.1/32 trust
hostssl all all 127.0.0.1/32 scram-sha-256
"""


@pytest.fixture(scope="module")
def files():
    return tls_files("postgres" if os.geteuid() == 0 else getpass.getuser())


@pytest.fixture(scope="module")
def tls_postgres(files):
    hba = files.ca.with_name("pg_hba.conf")
    hba.write_text(_HBA)
    settings = {"ssl_cert_file": files.cert, "ssl_key_file": files.key, "hba_file": hba}
    with local_postgres(find_postgres_binaries(), {**settings, "ssl": "on", "fsync": "off"}) as own:
        with psycopg.connect(own.url(), autocommit=True) as conn:
            conn.execute("SET password_encryption = 'scram-sha-256'")
            conn.execute(f"CREATE ROLE relay LOGIN SUPERUSER PASSWORD '{SECRET}'")
            conn.execute(f"CREATE ROLE guest LOGIN PASSWORD '{SECRET}'")
            conn.execute("CREATE DATABASE closed")
            conn.execute("REVOKE ALL ON DATABASE closed FROM PUBLIC")
        yield own


@pytest.fixture(scope="module")
def databases(tls_postgres):
    return {p: tls_postgres.create_database().rpartition("/")[2] for p in (init, counter, store)}


@pytest.fixture
def url(probe, tls_postgres, databases, files, closed_port, dns):
    """Builds a URL that works, except for the parts that are given."""
    dns["other.test"] = "127.0.0.1"

    def build(
        login=f"relay:{SECRET}",
        host="127.0.0.1:{port}",
        database=databases[probe],
        options="sslmode=verify-full&sslrootcert={files.ca}",
    ):
        text = f"postgres://{login}@{host}/{database}?{options}"
        return text.format(port=tls_postgres.port, closed=closed_port, files=files)

    return build


@each_adapter
@pytest.mark.parametrize(
    ("parts", "expected"),
    [
        ({}, CONNECTED),
        ({"host": "127.0.0.1:{closed},gone.test,127.0.0.1:{port}"}, CONNECTED),
        ({"login": f"relay:{SECRET}x"}, LOGIN),
        ({"login": f"relay:{SECRET}x", "options": "sslmode=prefer"}, LOGIN),
        ({"login": f"relay:{SECRET}x", "host": "127.0.0.1:{port},127.0.0.1:{closed}"}, LOGIN),
        ({"login": "relay"}, LOGIN),
        ({"login": f"nobody:{SECRET}"}, LOGIN),
        ({"options": "sslmode=disable"}, LOGIN),
        ({"options": "sslmode=verify-full&sslrootcert={files.other_ca}"}, TLS),
        ({"options": "sslmode=verify-full&sslrootcert={files.ca}.absent"}, TLS),
        ({"host": "other.test:{port}"}, TLS),
        ({"host": "gone.test:{port}"}, HOST),
        ({"database": "absent"}, UNKNOWN),
        ({"database": "closed", "login": f"guest:{SECRET}"}, PRIVILEGE),
        ({"options": "sslmod=require"}, BAD_URL),
        ({"options": "sslmode=required"}, BAD_URL),
        ({"options": "connect_timeout=soon"}, BAD_URL),
        ({"options": "options=-cnonsense%3D1"}, BAD_URL),
        ({"host": "127.0.0.1:{closed}"}, OUTAGE),
    ],
    ids=str,
)
def test_the_cause_is_named(probe, url, parts, expected):
    assert outcome(probe, url(**parts)) == expected


@each_adapter
def test_a_name_that_resolved_before_is_an_outage(probe, url, dns):
    address = url(host=SERVER_NAME + ":{port}")
    dns[SERVER_NAME] = socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
    assert outcome(probe, address) == OUTAGE
    dns[SERVER_NAME] = "127.0.0.1"
    assert outcome(probe, address) == CONNECTED
    del dns[SERVER_NAME]
    assert outcome(probe, address) == OUTAGE


def test_the_primary_is_chosen_among_several_hosts(tls_postgres):
    names = {p: tls_postgres.create_database().rpartition("/")[2] for p in (init, counter, store)}
    with standby_of(tls_postgres) as standby:
        first = f"postgres://postgres@127.0.0.1:{standby.server.port}"
        for probe, name in names.items():
            assert outcome(probe, f"{first},127.0.0.1:{tls_postgres.port}/{name}") == CONNECTED
            assert outcome(probe, f"{first},127.0.0.1:{standby.server.port}/{name}") == OUTAGE


@each_adapter
def test_a_handshake_has_a_timeout(probe, silent_server, monkeypatch):
    monkeypatch.setattr(failures, "CONNECT_TIMEOUT_S", 2)
    port = silent_server.getsockname()[1]
    assert outcome(probe, f"postgres://relay@127.0.0.1:{port}/shop") == OUTAGE


def test_a_missing_table_is_named_without_the_statement(postgres):
    with (
        closing(connect(postgres.url(), "test")) as conn,
        pytest.raises(SetupError) as raised,
        database_errors("reading"),
    ):
        conn.execute("SELECT key FROM absent")
    assert raised.value.what == 'PostgreSQL: reading: relation "absent" does not exist'


def test_a_statement_has_a_timeout(postgres, monkeypatch):
    with Forwarder(postgres.host, postgres.port) as way:
        url = postgres.url().replace(f":{postgres.port}", f":{way.port}")
        with (
            closing(connect(url, "test")) as native,
            closing(GenericSession(url, "test")) as generic,
        ):
            way.silence()
            monkeypatch.setattr(failures, "RESPONSE_TIMEOUT_S", 0.2)
            with pytest.raises(UnavailableError, match="did not respond"), database_errors("test"):
                native.execute("SELECT 1")
            assert native.closed
            with (
                pytest.raises(UnavailableError, match="did not respond"),
                generic.transaction() as tx,
            ):
                tx.exec_driver_sql("SELECT 1")


def test_a_read_model_statement_has_a_timeout(postgres, database_url, monkeypatch):
    async def use(way):
        opened = SqlStore(database_url.replace(f":{postgres.port}", f":{way.port}"))
        await opened.open()
        way.silence()
        monkeypatch.setattr(failures, "RESPONSE_TIMEOUT_S", 0.2)
        with pytest.raises(UnavailableError, match="did not respond"):
            await opened.stored("totals")
        await opened.close()

    with Forwarder(postgres.host, postgres.port) as way:
        asyncio.run(use(way))


def test_the_replication_stream_has_a_timeout(postgres, database_url, monkeypatch):
    slot = database_url.rpartition("/")[2]
    with psycopg.connect(database_url, autocommit=True) as conn:
        conn.execute(f"CREATE PUBLICATION {slot}")
        conn.execute("SELECT pg_create_logical_replication_slot(%s, 'pgoutput')", [slot])
    with Forwarder(postgres.host, postgres.port) as way:
        url = database_url.replace(f":{postgres.port}", f":{way.port}")
        with closing(WalStream(url, "test", slot, 0)) as stream:
            way.silence()
            monkeypatch.setattr(failures, "RESPONSE_TIMEOUT_S", 0.2)
            with pytest.raises(UnavailableError, match="did not respond"):
                wait_until(lambda: stream.request_reply(0) or (stream.next(0.1) and None), 60)
