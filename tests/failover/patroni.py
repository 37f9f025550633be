"""Two PostgreSQL nodes under real Patroni, with etcd, configured as the manual says."""

import json
import os
import re
import signal
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

import psycopg
from ruamel.yaml import YAML

from tests.services.conda import CondaPackage
from tests.services.downloads import INSTALL_LIMIT_S, installing
from tests.services.ports import reserve_port
from tests.services.postgres import find_postgres_binaries
from tests.services.processes import ProcessRunner, scratch_folder, wait_until_started
from tests.services.watchdog import identify, kill_tree
from tests.waiting import wait_until

__all__ = ["PatroniCluster", "patroni_cluster"]

_MANUAL = Path(__file__).parents[2] / "docs/operations/failover.md"
_ETCD = CondaPackage("etcd", "3.4")
_PYTHON = CondaPackage("python", "3.14", public=True)  # Patroni runs as the server's user
_PATRONI = ("patroni[etcd3]==4.1.5", "psycopg[binary]")
_USER = "postgres" if os.geteuid() == 0 else None
_LIMIT_S = 240.0
_HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))

_SLOT = "SELECT {} FROM pg_replication_slots WHERE slot_name LIKE 'bridge\\_app%' AND NOT temporary"


def _patroni() -> Path:
    python = _PYTHON.program("python")
    program = python.with_name("patroni")
    with installing(python.parents[2]):
        if not program.exists():
            pip = [python, "-m", "pip", "install", "-q", *_PATRONI]
            subprocess.run(pip, check=True, timeout=INSTALL_LIMIT_S)
    return program


def _from_manual(language: str, containing: str) -> str:
    blocks = re.findall(rf"```{language}\n(.*?)```", _MANUAL.read_text(), re.DOTALL)
    [block] = (one for one in blocks if containing in one)
    return block


class _Node:
    def __init__(self, name: str, etcd: str, binaries: Path, dcs: Any, stack: ExitStack) -> None:
        self.name = name
        self.port, api = (stack.enter_context(_port()) for _ in range(2))
        self._api = f"127.0.0.1:{api}"
        self._folder = folder = scratch_folder("patroni", owner=_USER)
        callback = folder / "drop-stale-slots"
        callback.write_text(_from_manual("sh", "pg_drop_replication_slot"))
        callback.chmod(0o755)
        address = f"127.0.0.1:{self.port}"
        config = {
            "scope": "shop",
            "name": name,
            "etcd3": {"host": etcd},
            "restapi": {"listen": self._api, "connect_address": self._api},
            "bootstrap": {
                "dcs": dcs,
                "initdb": ["no-sync", "data-checksums", {"encoding": "UTF8"}],
            },
            "postgresql": {
                "listen": address,
                "connect_address": address,
                "data_dir": str(folder / "data"),
                "bin_dir": str(binaries),
                "pgpass": str(folder / "pgpass"),
                "authentication": {
                    "superuser": {"username": "postgres"},
                    "replication": {"username": "replicator"},
                },
                "pg_hba": [
                    "host all relay 127.0.0.1/32 scram-sha-256",
                    "host all all 127.0.0.1/32 trust",
                    "host replication all 127.0.0.1/32 trust",
                ],
                "parameters": {"unix_socket_directories": "", "shared_buffers": "32MB"},
                "basebackup": [{"checkpoint": "fast"}, "no-sync"],
                "callbacks": {"on_start": str(callback), "on_role_change": str(callback)},
            },
        }
        (folder / "patroni.json").write_text(json.dumps(config))
        env = {"PATH": f"{binaries}:/usr/bin:/bin", "PGHOST": "127.0.0.1", "PGPORT": str(self.port)}
        command = [str(_patroni()), str(folder / "patroni.json")]
        self.runner = ProcessRunner(command, folder, signal.SIGTERM, _USER, env)
        stack.callback(self._close)
        self.runner.start()

    def request(self, path: str, body: Any = None, method: str | None = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://{self._api}{path}", data, method=method)
        try:
            with _HTTP.open(request, timeout=_LIMIT_S) as response:
                return response.read()
        except urllib.error.HTTPError as error:
            with error:  # it holds the connection
                error.add_note(error.read().decode())
            raise

    def hands_over_to(self, standby: _Node) -> bool:
        """Request a switch-over. Return False if the standby is not yet synchronous.

        Before PostgreSQL 17, Patroni restarts a standby to copy a slot to it. The copy is usable
        at once, but the standby is synchronous again only after the primary's next loop.
        """
        try:
            self.request("/switchover", {"leader": self.name, "candidate": standby.name})
        except urllib.error.HTTPError as error:
            if "candidate name does not match with sync_standby" in error.__notes__:
                return False
            raise
        return True

    def passes(self, health_check: str) -> bool:
        with suppress(OSError):
            return bool(self.request(health_check))
        return False

    def value(self, statement: str) -> Any:
        """Return the first value of a query; None without a row, or while the server is down."""
        url = f"postgresql://postgres@127.0.0.1:{self.port}/postgres"
        with suppress(psycopg.OperationalError), psycopg.connect(url, autocommit=True) as conn:
            row = conn.execute(statement.encode()).fetchone()
            return row and row[0]
        return None

    def is_writable(self) -> bool:
        return self.passes("/primary") and bool(self.value("SELECT NOT pg_is_in_recovery()"))

    def kill_postgres(self) -> None:
        """Kill the server, which Patroni starts outside its own process tree."""
        with suppress(FileNotFoundError):
            pid = int((self._folder / "data/postmaster.pid").read_text().split()[0])
            if (server := identify(pid)) is not None:
                kill_tree(server)

    def _close(self) -> None:
        print(f"Patroni {self.name}:\n{self.runner.log_tail()}")
        self.runner.kill()
        self.kill_postgres()
        self.runner.close()


class PatroniCluster:
    """See `tests.failover.scenario.Cluster`."""

    def __init__(self, nodes: list[_Node], *, synchronous: bool) -> None:
        self._nodes = nodes
        self._synchronous = synchronous
        self._has_slot = False
        self.await_standby()
        self.url = self._url("postgres")
        with psycopg.connect(self.url, autocommit=True) as conn:
            conn.execute("CREATE ROLE relay LOGIN REPLICATION PASSWORD 'secret' IN ROLE pg_monitor")

    @property
    def relay_url(self) -> str:
        return self._url("relay:secret")

    def keep_slot(self, *, awaited: bool = True) -> None:
        """Have the journal's slot copied to the standby: by PostgreSQL 17, or else by Patroni.

        Args:
            awaited: `await_standby` waits for the copy.
        """
        self._has_slot = awaited
        if not self._is_17():
            slot = {"type": "logical", "database": "postgres", "plugin": "pgoutput"}
            name = self._primary().value(_SLOT.format("slot_name"))
            self._primary().request("/config", {"slots": {name: slot}}, "PATCH")

    def has_slot_after_pause(self) -> bool:
        """Pause and resume Patroni, which then drops the unknown slots that are not active."""
        primary = self._primary()
        wait_until(lambda: primary.value(_SLOT.format("active")), _LIMIT_S, "the slot is active")
        primary.value("SELECT pg_create_logical_replication_slot('unused', 'pgoutput')")
        primary.request("/config", {"pause": True}, "PATCH")
        wait_until(lambda: "PAUSE: " in primary.runner.log_tail(), _LIMIT_S, "Patroni pauses")
        primary.request("/config", {"pause": None}, "PATCH")
        unused = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'unused'"
        wait_until(lambda: primary.value(unused) == 0, _LIMIT_S, "Patroni drops unused slots")
        return primary.value(_SLOT.format("count(*)")) == 1

    def await_standby(self) -> None:
        check = "/sync" if self._synchronous else "/replica"
        streams = "SELECT count(*) FROM pg_stat_wal_receiver WHERE status = 'streaming'"

        def is_ready() -> bool:
            return any(node.passes(check) and node.value(streams) for node in self._nodes)

        wait_until(is_ready, _LIMIT_S, "a standby follows")
        if self._has_slot:
            wait_until(self._has_slot_copy, _LIMIT_S, "the standby has the slot")
            wait_until(is_ready, _LIMIT_S, "the standby follows again")

    def switch_over(self) -> None:
        old, new = self._primary(), self._standby()
        wait_until(lambda: old.hands_over_to(new), _LIMIT_S, "Patroni accepts the switch-over")
        wait_until(new.is_writable, _LIMIT_S, "the standby is promoted")

    def kill_primary(self) -> None:
        old, new = self._primary(), self._standby()
        old.kill_postgres()
        wait_until(new.is_writable, _LIMIT_S, "the standby is promoted")

    def cut_off_standby(self) -> None:
        primary = self._primary()
        physical = f"FROM pg_stat_replication WHERE application_name = '{self._standby().name}'"
        caught_up = f"SELECT flush_lsn >= pg_current_wal_flush_lsn() {physical}"
        wait_until(lambda: primary.value(caught_up), _LIMIT_S, "the standby has everything")
        os.kill(primary.value(f"SELECT pid {physical}"), signal.SIGSTOP)

    def _has_slot_copy(self) -> bool:
        primary, standby = self._primary(), self._standby()
        if self._is_17():
            return bool(standby.value(_from_manual("sql", "synced")))
        # Patroni has copied the slot, and the standby's feedback protects what it needs.
        protected = "SELECT min(catalog_xmin::text::int) FROM pg_replication_slots"
        oldest = primary.value(f"{protected} WHERE slot_type = 'physical' AND active")
        needed = standby.value(_SLOT.format("catalog_xmin::text::int"))
        return None not in (oldest, needed) and oldest <= needed

    def _is_17(self) -> bool:
        return int(self._primary().value("SHOW server_version_num")) >= 170_000

    def _url(self, login: str) -> str:
        hosts = ",".join(f"127.0.0.1:{node.port}" for node in self._nodes)
        return f"postgresql://{login}@{hosts}/postgres?target_session_attrs=read-write"

    def _primary(self) -> _Node:
        def found() -> _Node | None:
            return next((node for node in self._nodes if node.passes("/primary")), None)

        return wait_until(found, _LIMIT_S, "a primary")

    def _standby(self) -> _Node:
        primary = self._primary()
        return next(node for node in self._nodes if node is not primary)


@contextmanager
def patroni_cluster(*, synchronous: bool, version: str | None = None) -> Iterator[PatroniCluster]:
    """Yield a cluster with a primary and a standby; `version` is from conda-forge."""
    binaries = find_postgres_binaries()
    if version is not None:
        binaries = CondaPackage("postgresql", version, public=True).program("postgres").parent
    assert binaries is not None, "install PostgreSQL"
    with ExitStack() as stack:
        etcd = stack.enter_context(_etcd())
        dcs = _settings(synchronous=synchronous, has_failover_slots=int(version or 0) >= 17)
        nodes = [_Node("first", etcd, binaries, dcs, stack)]
        wait_until_started(lambda: nodes[0].passes("/primary"), _LIMIT_S, "Patroni has a primary")
        nodes.append(_Node("second", etcd, binaries, dcs, stack))
        yield PatroniCluster(nodes, synchronous=synchronous)


def _settings(*, synchronous: bool, has_failover_slots: bool) -> Mapping[str, Any]:
    yaml = YAML(typ="safe")
    dcs = yaml.load(_from_manual("yaml", "synchronous_mode"))
    if has_failover_slots:
        more = yaml.load(_from_manual("yaml", "sync_replication_slots: on"))
        dcs["postgresql"]["parameters"] |= more["postgresql"]["parameters"]
    dcs["postgresql"] |= {"use_pg_rewind": True, "remove_data_directory_on_rewind_failure": True}
    quick = {"ttl": 30, "loop_wait": 1, "retry_timeout": 10, "primary_start_timeout": 0}
    return {**dcs, **quick, "synchronous_mode": synchronous, "maximum_lag_on_failover": 2**30}


@contextmanager
def _port() -> Iterator[int]:
    port = reserve_port()
    try:
        yield port.number
    finally:
        port.release()


@contextmanager
def _etcd() -> Iterator[str]:
    folder = scratch_folder("conda-etcd")
    with _port() as client, _port() as peer:
        clients, peers = f"http://127.0.0.1:{client}", f"http://127.0.0.1:{peer}"
        command = [
            str(_ETCD.program("etcd")),
            *("--data-dir", str(folder / "data"), "--initial-cluster", f"default={peers}"),
            *("--listen-client-urls", clients, "--advertise-client-urls", clients),
            *("--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers),
        ]
        with closing(ProcessRunner(command, folder, signal.SIGTERM, env={})) as runner:
            runner.start()
            yield f"127.0.0.1:{client}"  # Patroni waits for it
