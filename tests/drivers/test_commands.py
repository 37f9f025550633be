"""Every command reports a refused connection alike, closes its sessions, and yields to SIGTERM."""

import os
import signal
import subprocess
import sys

import psycopg
import pytest

from tests.hostile.relays import Bridge
from tests.integration.forwarder import Forwarder
from tests.ops.shop import Shop
from tests.waiting import wait_until

_COMMANDS = [
    ("init",),
    ("check", "--connect"),
    ("status",),
    ("verify",),
    ("cursors", "reanchor", "--dry-run"),
    ("relay", "--until-caught-up"),
    ("project", "totals:totals", "--until-caught-up"),
    ("uninstall", "--drop-events"),
]
_PROJECTION = """\
from bridge.projections import Projection, SqlStore
def handle(event, tx):
    {body}
totals = Projection("totals", tags=["red"], handler=handle, store=SqlStore({url!r}))
"""


@pytest.fixture
def shop(tmp_path, app, database_url, kafka, capsys):
    shop = Shop(tmp_path, app, database_url, kafka.bootstrap_servers, capsys)
    shop.configure()
    assert shop.bridge("init").code == 0
    shop.publish(2)
    return shop


def _point(shop, url, body="pass"):
    shop.configure({"url": url})
    (shop.folder / "totals.py").write_text(_PROJECTION.format(url=url, body=body))


def _start(shop, command):
    return subprocess.Popen(
        [sys.executable, "-B", "-m", "bridge", *command],
        cwd=shop.folder,
        env={key: value for key, value in os.environ.items() if not key.startswith("BRIDGE_")},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def _finish(process):
    with process:
        try:
            printed = process.communicate(timeout=60)[0]
        finally:
            process.kill()
    return process.returncode, " ".join(printed.split())


def _run(shop, command):
    if command[0] == "project":
        return _finish(_start(shop, command))
    ended = Bridge(shop.config, shop.folder / "bridge.log").end_of_run(*command)
    return ended.code, " ".join((ended.out + ended.err).split())


def test_a_refused_login_exits_with_3(shop, postgres):
    _point(shop, f"postgres://nobody@{postgres.host}:{postgres.port}/postgres")
    for command in _COMMANDS:
        code, printed = _run(shop, command)
        assert (code, "login was rejected" in printed) == (3, True), (command, printed)


def test_several_hosts_work_and_sessions_are_closed(shop, postgres, closed_port):
    hosts = f"127.0.0.1:{closed_port},{postgres.host}:"
    _point(shop, shop.url.replace("postgresql:", "postgres:").replace(f"{postgres.host}:", hosts))
    open_and_abandoned = (  # PostgreSQL 13 does not count the latter
        "SELECT numbackends, coalesce((to_jsonb(d) ->> 'sessions_abandoned')::int, 0)"
        " FROM pg_stat_database AS d WHERE datname = %s"
    )
    name = shop.url.rpartition("/")[2]
    with psycopg.connect(postgres.url(), autocommit=True) as conn:
        for command in _COMMANDS:
            code, printed = _run(shop, command)
            assert code == 0, (command, printed)
            wait_until(
                lambda: conn.execute(open_and_abandoned, [name]).fetchone() == (0, 0),
                what=f"{command} has closed its sessions",
            )


@pytest.mark.parametrize(
    "command", ["verify", "relay", pytest.param("project totals:totals", marks=pytest.mark.slow)]
)
def test_sigterm_ends_a_handshake(shop, silent_server, command):
    """The other commands leave SIGTERM to the operating system."""
    port = silent_server.getsockname()[1]
    _point(shop, f"postgres://relay@127.0.0.1:{port}/shop?connect_timeout=600")
    process = _start(shop, command.split())
    silent_server.settimeout(90)
    with silent_server.accept()[0]:
        process.send_signal(signal.SIGTERM)
        code, printed = _finish(process)
    assert code == (130 if command == "verify" else 0), printed


@pytest.mark.slow
@pytest.mark.parametrize("command", ["verify", "relay", "project totals:totals"])
def test_sigterm_ends_a_statement_on_a_frozen_server(shop, postgres, command):
    waiting = "SELECT 1 FROM pg_locks WHERE NOT granted"
    with Forwarder(postgres.host, postgres.port) as way, shop.connect() as blocker:
        url = shop.url.replace(f":{postgres.port}", f":{way.port}")
        _point(shop, url, 'tx.exec_driver_sql("SELECT 1 FROM bridge_events")')
        blocker.execute("LOCK TABLE bridge_events")
        process = _start(shop, command.split())
        wait_until(lambda: blocker.execute(waiting).fetchone(), 90, "a statement waits")
        way.silence()
        process.send_signal(signal.SIGTERM)
        code, printed = _finish(process)
    assert code == (130 if command == "verify" else 0), printed
