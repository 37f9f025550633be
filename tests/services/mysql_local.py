"""MariaDB from this machine's packages, and MySQL from conda-forge."""

import os
import shutil
import signal
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from tests.services.conda import CondaPackage
from tests.services.debian_mariadb import unpacked_mariadb
from tests.services.mysql import MysqlServer, local_url
from tests.services.ports import reserve_port
from tests.services.processes import ProcessRunner, prepare, scratch_folder

__all__ = [
    "MYSQL",
    "find_mariadb",
    "local_mariadb",
    "local_mysql",
    "mariadb_settings",
    "newer_mariadb",
]

MYSQL = CondaPackage("mysql-server", os.environ.get("BRIDGE_TEST_MYSQL_VERSION", "8.4"))

_BOTH = {
    "bind-address": "127.0.0.1",
    "server-id": "1",
    "log-bin": "binlog",
    "binlog-format": "ROW",
    "innodb-buffer-pool-size": "64M",
    "max-connections": "200",
}
_MARIADB = {"skip-name-resolve": "ON", "gtid-strict-mode": "ON", "innodb-log-file-size": "32M"}
_MYSQL = {"gtid-mode": "ON", "enforce-gtid-consistency": "ON", "loose-mysqlx": "OFF"}


def _options(port: int, settings: Mapping[str, str]) -> list[str]:
    return [f"--{key}={value}" for key, value in {**_BOTH, "port": port, **settings}.items()]


def _folder_options(folder: Path) -> list[str]:
    """Return private folder options: a starting server deletes all temporary tables it finds."""
    return [f"--datadir={folder / 'data'}", f"--tmpdir={folder}"]


def mariadb_settings(port: int, extra: Mapping[str, str] | None = None) -> list[str]:
    """Options of every MariaDB server, overridden by `extra`."""
    return _options(port, {**_MARIADB, **(extra or {})})


def find_mariadb() -> Path | None:
    """Return the local server binary, if the tool that initialises a data folder exists too."""
    found = shutil.which("mariadbd", path=f"{os.environ.get('PATH', '')}:/usr/sbin")
    return Path(found) if found and shutil.which("mariadb-install-db") else None


def newer_mariadb(version: str, settings: Mapping[str, str] | None = None) -> MysqlServer:
    """A started server from the packages of a newer Debian release."""
    base = unpacked_mariadb(version)
    return local_mariadb(base / "sbin" / "mariadbd", settings, base)


def local_mariadb(
    binary: Path, settings: Mapping[str, str] | None = None, base: Path | None = None
) -> MysqlServer:
    """A started server with a data folder of its own, from locally installed binaries."""
    user = "mysql" if os.geteuid() == 0 else None  # the server refuses to run as root
    port = reserve_port()
    # In /dev/shm MariaDB maps its redo log, so that even unflushed commits would survive a kill.
    flushes_rarely = "innodb-flush-log-at-trx-commit" in (settings or {})
    folder = scratch_folder("mariadb", owner=user, on_disk=flushes_rarely)
    # Ignore the machine's own configuration: it may belong to a server in use.
    common = ["--no-defaults", *_folder_options(folder), *([f"--basedir={base}"] if base else [])]
    install = ["--auth-root-authentication-method=normal", "--skip-test-db", "--skip-name-resolve"]
    tool = f"{base}/bin/mariadb-install-db" if base else "mariadb-install-db"
    prepare([tool, *common, *install], folder, user)
    command = [str(binary), *common, f"--socket={folder / 'socket'}"]
    runner = ProcessRunner(
        [*command, *mariadb_settings(port.number, settings)], folder, signal.SIGTERM, user
    )
    server = MysqlServer(local_url(port.number), runner, port)
    server.start()
    return server


def local_mysql(settings: Mapping[str, str] | None = None) -> MysqlServer:
    """A started server with a data folder and a `server_uuid` of its own."""
    port, folder = reserve_port(), scratch_folder("conda-mysql")
    shutil.copytree(_empty_data(), folder / "data", ignore=shutil.ignore_patterns("auto.cnf"))
    command = [*_mysqld(folder), *_options(port.number, {**_MYSQL, **(settings or {})})]
    runner = ProcessRunner(command, folder, signal.SIGTERM, None)
    server = MysqlServer(local_url(port.number), runner, port)
    server.start()
    return server


@cache
def _empty_data() -> Path:
    """Return a template data folder: initialising one takes longer than most tests."""
    folder = scratch_folder("mysql")
    prepare([*_mysqld(folder), "--initialize-insecure"], folder, None)
    return folder / "data"


def _mysqld(folder: Path) -> list[str]:
    return [
        str(MYSQL.program("mysqld")),
        "--no-defaults",
        *(["--user=root"] if os.geteuid() == 0 else []),  # no other user may enter root's cache
        *_folder_options(folder),
        f"--socket={folder / 'socket'}",
        "--loose-innodb-redo-log-capacity=32M",  # from 8.0.30
    ]
