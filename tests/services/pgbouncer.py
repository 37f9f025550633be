"""A PgBouncer in front of a PostgreSQL test server."""

import os
import re
import shutil
import signal
import subprocess
from contextlib import ExitStack
from typing import Any
from urllib.parse import urlsplit

import psycopg

from tests.services.ports import reserve_port
from tests.services.postgres import PostgresServer
from tests.services.processes import (
    ProcessRunner,
    ServerStartError,
    scratch_folder,
    wait_until_started,
)
from tests.services.resolver import ServiceMissingError

__all__ = ["POOL_SIZE", "PgBouncer", "session_states"]

POOL_SIZE = 8
_READY_LIMIT_S = 60.0

_STATE = {
    # PgBouncer itself leaks a client's application name to a later client that sets none. PL/pgSQL
    # adds its settings when it is loaded.
    "settings": "SELECT name, setting FROM pg_settings WHERE name !~ '^(application_name|plpgsql)'",
    "locks": "SELECT objid FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()",
    "prepared statements": "SELECT statement FROM pg_prepared_statements",
    "cursors": "SELECT name FROM pg_cursors WHERE name <> ''",
    "temporary tables": "SELECT relname FROM pg_class WHERE relnamespace = pg_my_temp_schema()",
    "slots": "SELECT slot_name FROM pg_replication_slots WHERE active_pid = pg_backend_pid()",
}


class PgBouncer:
    """Pools every database of a server, and hands out its sessions in turn.

    Args:
        settings: lines of pgbouncer.ini.
    """

    def __init__(self, server: PostgresServer, **settings: str) -> None:
        program = shutil.which("pgbouncer", path=f"{os.environ['PATH']}:/usr/sbin")
        if program is None:
            raise ServiceMissingError("PgBouncer is not installed: apt-get install pgbouncer")
        banner = subprocess.run([program, "-V"], capture_output=True, text=True, check=True).stdout
        self.version = tuple(map(int, re.findall(r"\d+", banner)[:2]))
        user = "postgres" if os.geteuid() == 0 else None  # it refuses to run as root
        self._server = server
        self._port = reserve_port()
        folder = scratch_folder("pgbouncer", owner=user)
        login = urlsplit(server.url())
        (folder / "users").write_text(f'"{login.username}" "{login.password or ""}"\n')
        lines = {
            "listen_addr": "127.0.0.1",
            "listen_port": self._port.number,
            "unix_socket_dir": "",
            "auth_type": "trust",
            "auth_file": folder / "users",
            "pool_mode": "transaction",
            "default_pool_size": POOL_SIZE,
            "server_round_robin": 1,
            **settings,
        }
        (folder / "pgbouncer.ini").write_text(
            f"[databases]\n* = host={server.host} port={server.port}\n[pgbouncer]\n"
            + "".join(f"{key} = {value}\n" for key, value in lines.items())
        )
        self._runner = ProcessRunner([program, "pgbouncer.ini"], folder, signal.SIGTERM, user)
        self._runner.start()
        wait_until_started(self._serves, _READY_LIMIT_S, "PgBouncer serves")

    def url(self, direct: str) -> str:
        """Return the URL of the same database through the pooler."""
        parts = urlsplit(direct)
        login = parts.netloc.rpartition("@")[0]
        return parts._replace(netloc=f"{login}@127.0.0.1:{self._port.number}").geturl()

    def close(self) -> None:
        """End the pooler."""
        self._runner.close()
        self._port.release()

    def _serves(self) -> bool:
        if not self._runner.running:
            raise ServerStartError(f"PgBouncer ended at start:\n{self._runner.log_tail()}")
        try:
            psycopg.connect(self.url(self._server.url()), connect_timeout=5).close()
        except psycopg.OperationalError:
            return False
        return True


def session_states(url: str) -> set[tuple[Any, ...]]:
    """Return everything that an application finds in any of the pool's sessions."""
    found: set[tuple[Any, ...]] = set()
    with ExitStack() as clients:
        for _ in range(POOL_SIZE):  # each open transaction holds another session
            conn = clients.enter_context(psycopg.connect(url, prepare_threshold=None))
            found |= {(kind, *row) for kind, query in _STATE.items() for row in conn.execute(query)}
    return found
