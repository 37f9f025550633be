"""A MySQL or MariaDB primary and its replica, behind an address that follows the primary."""

import socket
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from tests.services import MysqlFactory, MysqlServer
from tests.services.mysql import READABLE_LOG, database_of, local_url
from tests.waiting import wait_until

__all__ = ["MysqlCluster", "mysql_cluster"]

_LIMIT_S = 120.0
_FOR_EVER = str(2**31)
_SEMI_SYNCHRONOUS = {
    "mysql": {
        "plugin-load-add": "semisync_source.so;semisync_replica.so",
        "rpl-semi-sync-source-timeout": _FOR_EVER,
        "rpl-semi-sync-replica-enabled": "ON",
    },
    "mariadb": {
        "rpl-semi-sync-master-timeout": _FOR_EVER,
        "rpl-semi-sync-master-wait-point": "AFTER_SYNC",
        "rpl-semi-sync-slave-enabled": "ON",
    },
}


class _MovingAddress:
    """Forwards new connections to `target`; existing ones stay where they are, as with DNS."""

    def __init__(self) -> None:
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self.target = 0
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with client, suppress(OSError), socket.create_connection(("127.0.0.1", self.target)) as to:
            back = threading.Thread(target=_copy, args=[to, client], daemon=True)
            back.start()
            _copy(client, to)
            back.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    with suppress(OSError):
        target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(65_536):
            target.sendall(data)
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


class MysqlCluster:
    """See `tests.failover.scenario.Cluster`. It takes the steps of a failover manager itself."""

    def __init__(
        self, start: MysqlFactory, product: str, address: _MovingAddress, *, synchronous: bool
    ) -> None:
        self._start = start
        self._address = address
        self._source = "master" if product == "mariadb" else "source"
        self._synchronous = synchronous
        self._settings = {**READABLE_LOG, "log-slave-updates": "ON", "read-only": "ON"}
        self._settings |= _SEMI_SYNCHRONOUS[product] if synchronous else {}
        self._servers = 0
        self._primary = self._new_server()
        self._replica: MysqlServer | None = None
        self._open_for_writes()
        database = database_of(self._primary.create_database())
        # Not root, whom `read_only` does not stop.
        self._primary.run("CREATE USER shop")
        self._primary.run(f"GRANT ALL ON {database}.* TO shop")
        self._primary.run("GRANT PROCESS, REPLICATION SLAVE, REPLICATION CLIENT ON *.* TO shop")
        if product == "mysql":
            self._primary.run("GRANT XA_RECOVER_ADMIN ON *.* TO shop")
        server, _, query = local_url(address.port).replace("root", "shop").partition("?")
        self.url = self.relay_url = f"{server}/{database}?{query}"

    def await_standby(self) -> None:
        if self._replica is None:  # a killed primary may have transactions that nobody else has
            self._replica = self._new_server()
            flush = "SET GLOBAL sync_binlog = %s, GLOBAL innodb_flush_log_at_trx_commit = %s"
            self._replica.run(flush, 0, 0)  # it replays the whole log
            self._replica.follow(self._primary.port)
            self._await_replay(self._replica)
            self._replica.run(flush, 1, 1)
        if self._synchronous:
            clients = f"SHOW STATUS LIKE 'Rpl_semi_sync_{self._source}_clients'"
            self._await_replay(self._replica)
            wait_until(lambda: self._primary.run(clients)[0][1] == "1", _LIMIT_S, "a replica")
            self._wait_for_replicas(self._primary, wait=True)
        self._await_replay(self._replica)

    def switch_over(self) -> None:
        old, new = self._primary, self._replica
        assert new is not None
        old.run("SET GLOBAL read_only = ON")
        self._await_replay(new)
        self._promote(new)
        self._wait_for_replicas(old, wait=False)
        if old.is_mariadb:
            old.run("SET GLOBAL gtid_slave_pos = @@GLOBAL.gtid_binlog_pos")
        old.follow(new.port)
        self._replica = old

    def kill_primary(self) -> None:
        new = self._replica
        assert new is not None
        self._primary.close()
        new.run("STOP REPLICA IO_THREAD")
        applied = (
            "SELECT 1 FROM information_schema.processlist WHERE state LIKE '%%all relay log%%'"
        )
        if new.is_mariadb:
            wait_until(lambda: new.run(applied), _LIMIT_S, "the relay log is applied")
        else:
            status = "performance_schema.replication_connection_status"
            new.run(f"SELECT WAIT_FOR_EXECUTED_GTID_SET(received_transaction_set) FROM {status}")
        self._promote(new)
        self._replica = None

    def cut_off_standby(self) -> None:
        assert self._replica is not None
        self._await_replay(self._replica)
        self._replica.run("STOP REPLICA IO_THREAD")

    def _new_server(self) -> MysqlServer:
        self._servers += 1
        return self._start({**self._settings, "server-id": str(self._servers)})

    def _promote(self, replica: MysqlServer) -> None:
        replica.promote()
        self._primary = replica
        self._open_for_writes()

    def _open_for_writes(self) -> None:
        self._primary.run("SET GLOBAL read_only = OFF")
        self._address.target = self._primary.port

    def _wait_for_replicas(self, server: MysqlServer, *, wait: bool) -> None:
        if self._synchronous:
            server.run(f"SET GLOBAL rpl_semi_sync_{self._source}_enabled = {wait}")

    def _await_replay(self, replica: MysqlServer) -> None:
        wait = "MASTER_GTID_WAIT" if replica.is_mariadb else "WAIT_FOR_EXECUTED_GTID_SET"
        assert replica.run(f"SELECT {wait}(%s, %s)", self._primary.logged(), _LIMIT_S) == ((0,),)


@contextmanager
def mysql_cluster(
    start: MysqlFactory, product: str, *, synchronous: bool
) -> Iterator[MysqlCluster]:
    """Yield a cluster; with `synchronous`, a commit waits until the replica has received it."""
    with closing(_MovingAddress()) as address:
        yield MysqlCluster(start, product, address, synchronous=synchronous)
