"""Copies of PostgreSQL databases: a streaming standby, a restored backup, a dump, an upgrade."""

import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import psycopg
import pytest

from tests.services import PostgresServer
from tests.services.ports import reserve_port
from tests.services.postgres import find_postgres_binaries, local_postgres
from tests.services.processes import ProcessRunner, scratch_folder
from tests.waiting import wait_until

__all__ = ["Backup", "Standby", "copy_by_dump", "primary_server", "standby_of", "upgraded"]

_SYNC_LIMIT_S = 30.0


def _binaries() -> Path:
    binaries = find_postgres_binaries()
    if binaries is None:
        pytest.fail("install PostgreSQL: this test is about the data folders of local servers")
    return binaries


def _user() -> str | None:
    """Return the OS user for the servers, which refuse to run as root."""
    return "postgres" if os.geteuid() == 0 else None


def _run(folder: Path, tool: str | Path, *arguments: str) -> None:
    """Run one of PostgreSQL's tools as the servers' user."""
    user = _user()
    done = subprocess.run(
        [str(_binaries() / tool), *arguments],
        cwd=folder,
        user=user,
        group=user,
        extra_groups=None if user is None else (),
        capture_output=True,
        text=True,
        check=False,
    )
    logs = folder.glob("*/pg_upgrade_output.d/*/log/pg_upgrade_dump_*.log")  # kept on a failure
    details = "".join(log.read_text()[-2000:] for log in logs)
    assert done.returncode == 0, f"{tool} failed:\n{done.stdout}{done.stderr}{details}"


def _value(server: PostgresServer, query: str) -> object:
    with psycopg.connect(server.url(), autocommit=True) as connection:
        row = connection.execute(query.encode()).fetchone()
    return None if row is None else row[0]


@contextmanager
def primary_server() -> Iterator[PostgresServer]:
    """A local server of the test's own, also where others run in containers."""
    with local_postgres(_binaries()) as server:
        yield server


class Standby:
    """A hot standby that streams from a primary.

    Attributes:
        server: its server; read-only until `promote`.
    """

    def __init__(self, server: PostgresServer, primary: PostgresServer) -> None:
        self.server = server
        self._primary = primary

    def freeze(self) -> None:
        """Stop receiving: the connection stays, nothing more is written or confirmed."""
        os.kill(self._receiver(), signal.SIGSTOP)

    def resume(self) -> None:
        """Undo `freeze`."""
        os.kill(self._receiver(), signal.SIGCONT)

    def follow(self) -> None:
        """Wait until the standby has everything that the primary has flushed."""
        replayed = (
            "SELECT replay_lsn >= pg_current_wal_flush_lsn() FROM pg_stat_replication "
            "WHERE state = 'streaming'"
        )
        wait_until(lambda: _value(self._primary, replayed), _SYNC_LIMIT_S, "the standby follows")

    def promote(self) -> None:
        """Promote the standby to a primary on a new timeline."""
        assert _value(self.server, "SELECT pg_promote()") is True

    def _receiver(self) -> int:
        pid = wait_until(
            lambda: _value(self.server, "SELECT pid FROM pg_stat_wal_receiver"),
            _SYNC_LIMIT_S,
            "a WAL receiver",
        )
        assert isinstance(pid, int)
        return pid


@contextmanager
def standby_of(primary: PostgresServer, *settings: str) -> Iterator[Standby]:
    """Yield a streaming standby created by `pg_basebackup`; `settings` are ``name=value``."""
    user = _user()
    folder = scratch_folder("standby", owner=user)
    data = folder / "data"
    command = ["pg_basebackup", "--dbname", primary.url(), "--pgdata", str(data)]
    options = ["--write-recovery-conf", "--checkpoint=fast", "--wal-method=stream", "--no-sync"]
    _run(folder, *command, *options)
    port = reserve_port()
    server = [str(_binaries() / "postgres"), "-D", str(data), "-c", f"port={port.number}"]
    server += [f"--{setting}" for setting in settings]
    runner = ProcessRunner(server, folder, stop_signal=signal.SIGINT, user=user)
    url = f"postgresql://postgres@127.0.0.1:{port.number}"
    with PostgresServer(url, runner, port) as running:
        running.start()
        streams = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
        wait_until(lambda: _value(primary, streams), _SYNC_LIMIT_S, "the standby streams")
        yield Standby(running, primary)


def copy_by_dump(source: str, target: str) -> None:
    """Restore a dump of a database into another, empty one; both are URLs."""
    folder = scratch_folder("dump", owner=_user())
    file = str(folder / "dump")
    _run(folder, "pg_dump", "--format=custom", "--file", file, source)
    _run(folder, "pg_restore", "--exit-on-error", "--dbname", target, file)
    shutil.rmtree(folder)


@contextmanager
def upgraded(server: PostgresServer, binaries: Path | None = None) -> Iterator[PostgresServer]:
    """Yield the result of `pg_upgrade` on a server, which is stopped permanently.

    Without other `binaries` the version stays the same, but not the system identifier.
    """
    binaries = binaries or _binaries()
    with local_postgres(binaries) as successor:
        checksums = [_value(one, "SHOW data_checksums") for one in (server, successor)]
        folders = [str(_value(one, "SHOW data_directory")) for one in (server, successor)]
        server.stop()
        successor.stop()
        old, new = folders
        if checksums == ["off", "on"]:  # the default from version 18
            _run(Path(new).parent, binaries / "pg_checksums", "--disable", "--no-sync", new)
        both = ["--old-bindir", str(_binaries()), "--new-bindir", str(binaries)]
        _run(Path(new).parent, binaries / "pg_upgrade", *both, "--old-datadir", old,
             "--new-datadir", new, "--username", "postgres", "--no-sync")  # fmt: skip
        successor.start()
        yield successor


class Backup:
    """A copy of a server's files, taken while it is stopped; the server serves afterwards."""

    def __init__(self, server: PostgresServer) -> None:
        self._server = server
        self._data = Path(str(_value(server, "SHOW data_directory")))
        self._copy = self._data.with_name("backup")
        server.stop()
        self._take(self._data, self._copy)
        server.start()

    def restore(self) -> None:
        """Restore the server from the copy."""
        self._server.stop()
        shutil.rmtree(self._data)
        self._take(self._copy, self._data)
        self._server.start()

    @staticmethod
    def _take(source: Path, target: Path) -> None:
        # With owner and mode, which the server insists on.
        subprocess.run(["cp", "--archive", str(source), str(target)], check=True)
