"""Connect to a Cassandra cluster, and translate the driver's errors."""

import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from cassandra import (
    AuthenticationFailed,
    ConsistencyLevel,
    InvalidRequest,
    Unauthorized,
    UnresolvableContactPoints,
)
from cassandra.auth import AuthProvider, PlainTextAuthenticator
from cassandra.cluster import (
    EXEC_PROFILE_DEFAULT,
    Cluster,
    ExecutionProfile,
    NoHostAvailable,
    Session,
)
from cassandra.policies import (
    ConstantSpeculativeExecutionPolicy,
    DCAwareRoundRobinPolicy,
    ExponentialReconnectionPolicy,
    HostDistance,
    TokenAwarePolicy,
)
from cassandra.query import tuple_factory

from bridge.drivers.failures import mark_reached, network_error, outage, refused, was_reached
from bridge.drivers.renewable_url import current_login, current_url
from bridge.drivers.url_parts import UrlParts
from bridge.errors import BridgeError, ConfigError, SetupError
from bridge.journals.cassandra.tls import TLS_OPTIONS, Tls
from bridge.writer.cassandra.driver import DRIVER_ERRORS

__all__ = ["CassandraSession", "cassandra_errors"]

_CONNECT_S = 5.0
_REQUEST_S = 12.0
_RECONNECT_S = 10.0
_HEARTBEAT_S = 10
_SPECULATE_S = 0.5
"""After this long a read is also sent to another node, because a frozen one never fails it."""

_PROTOCOL = 5
"""The native protocol version of Cassandra 4.0 and later."""

_KEYSPACE = "SELECT keyspace_name FROM system_schema.keyspaces WHERE keyspace_name IN (%s, %s)"
_NO_REPLICAS = "Unable to perform authentication"

_LEVELS = {
    "LOCAL_QUORUM": (ConsistencyLevel.LOCAL_QUORUM, ConsistencyLevel.LOCAL_SERIAL),
    "QUORUM": (ConsistencyLevel.QUORUM, ConsistencyLevel.SERIAL),
}


@dataclass(frozen=True, slots=True)
class CassandraUrl:
    """A parsed ``cassandra://user:password@host,host:port/keyspace?datacenter=…``.

    Attributes:
        consistency: ``LOCAL_QUORUM`` or ``QUORUM``: the writers' level, or a weaker one.
        tls: None: connections are not encrypted.
    """

    hosts: tuple[str, ...]
    port: int
    user: str | None
    password: str | None
    datacenter: str | None
    consistency: str
    tls: Tls | None = None

    @classmethod
    def of(cls, url: str) -> CassandraUrl:
        """Parse a URL; raise `ConfigError` for an unknown option."""
        parts = UrlParts(url)
        options = parts.options
        consistency = options.pop("consistency", "LOCAL_QUORUM").upper()
        datacenter = options.pop("datacenter", None) or None
        tls = Tls.take_from(options)
        if options or consistency not in _LEVELS:
            raise ConfigError(
                f"cassandra url: {', '.join(options) or 'consistency'} cannot be used",
                f"options are datacenter, consistency (LOCAL_QUORUM or QUORUM), {TLS_OPTIONS}",
            )
        return cls(
            hosts=tuple(parts.hosts),
            port=parts.ports[-1] or 9042,
            user=parts.user,
            password=parts.password,
            datacenter=datacenter,
            consistency=consistency,
            tls=tls,
        )


class _CurrentLogin(AuthProvider):  # type: ignore[misc]
    """Reads the credentials for each connection: the driver reconnects to nodes by itself."""

    def __init__(self, url: str) -> None:
        self._url = url

    def new_authenticator(self, _host: str) -> PlainTextAuthenticator:
        address = CassandraUrl.of(current_login(self._url))
        return PlainTextAuthenticator(address.user or "", address.password or "")


class CassandraSession:
    """One session on the cluster, which is recreated after a failure.

    Attributes:
        serial: the consistency level of reads that include writes in progress.
    """

    def __init__(self, url: str) -> None:
        self._known: set[str] = set()
        self.address = CassandraUrl.of(url)
        self._use(url)
        self._cluster: Cluster | None = None
        self._session: Session | None = None

    def connect(self) -> Session:
        """Return the session, connecting at first use; raise `UnavailableError` or `SetupError`."""
        if self._session is None:
            self.close()
            self._use(current_url(self._url))
            with cassandra_errors("connecting"):
                try:
                    self._cluster = self._new_cluster()
                except UnresolvableContactPoints:
                    raise self._unresolved() from None
                session = self._cluster.connect()
                mark_reached(self._url)
                self._require_keyspace(session)
            self._session = session
            # With client timestamps, a relay whose clock is late would write invisible witnesses.
            self._session.use_client_timestamp = False
        return self._session

    def close(self) -> None:
        """Disconnect; `connect` may be called again."""
        cluster, self._cluster, self._session = self._cluster, None, None
        if cluster is not None:
            # Remember the known nodes: those in the URL may be down at the next connect.
            hosts = cluster.metadata.all_hosts()
            nearby = {
                h.address
                for h in hosts
                if cluster.profile_manager.distance(h) == HostDistance.LOCAL
            }
            self._known = {*self.address.hosts, *(nearby or self._known)}
            cluster.shutdown()

    def _use(self, url: str) -> None:
        before, self.address, self._url = self.address, CassandraUrl.of(url), url
        self._level, self.serial = _LEVELS[self.address.consistency]
        if not self._known or before.hosts != self.address.hosts:
            self._known = set(self.address.hosts)

    def _require_keyspace(self, session: Session) -> None:
        keyspace = UrlParts(self._url).name
        # CQL folds a name without quotes to lower case.
        if keyspace and not session.execute(_KEYSPACE, (keyspace, keyspace.lower())).one():
            what = f"Cassandra: there is no keyspace {keyspace}"
            raise refused("database-unknown", what, "correct the keyspace in the URL, or create it")

    def _unresolved(self) -> BridgeError:
        """Resolve a host again: the driver drops the resolver's reason."""
        what = f"Cassandra: connecting: cannot resolve {', '.join(self.address.hosts)}"
        try:
            socket.getaddrinfo(self.address.hosts[0], self.address.port)
        except OSError as e:
            what = f"{what}: {e}"
        return network_error(what, reached=was_reached(self._url))

    def _new_cluster(self) -> Cluster:
        """Create new policies too: they keep state about the cluster that they served."""
        address = self.address
        nearby = DCAwareRoundRobinPolicy(address.datacenter or "")
        profile = ExecutionProfile(
            load_balancing_policy=TokenAwarePolicy(nearby),
            consistency_level=self._level,
            serial_consistency_level=self.serial,
            request_timeout=_REQUEST_S,
            speculative_execution_policy=ConstantSpeculativeExecutionPolicy(_SPECULATE_S, 1),
            row_factory=tuple_factory,  # the default creates a class for each response
        )
        return Cluster(
            sorted(self._known),
            address.port,
            auth_provider=None if address.user is None else _CurrentLogin(self._url),
            ssl_context=address.tls.context() if address.tls else None,
            ssl_options=address.tls.driver_options() if address.tls else None,
            connect_timeout=_CONNECT_S,
            control_connection_timeout=_REQUEST_S,
            protocol_version=_PROTOCOL,
            execution_profiles={EXEC_PROFILE_DEFAULT: profile},
            reconnection_policy=ExponentialReconnectionPolicy(0.5, _RECONNECT_S, max_attempts=None),
            idle_heartbeat_interval=_HEARTBEAT_S,
            idle_heartbeat_timeout=_HEARTBEAT_S,
            prepare_on_all_hosts=False,  # it would wait for each host, even a frozen one
        )


@contextmanager
def cassandra_errors(doing: str) -> Iterator[None]:
    """Translate the driver's errors into those of :mod:`bridge.errors`; `doing` names the task."""
    try:
        yield
    except DRIVER_ERRORS as e:
        raise _error(e, f"Cassandra: {doing}") from e


def _error(error: Exception, where: str) -> BridgeError:
    what = f"{where}: {error}"
    if isinstance(error, NoHostAvailable):
        return _no_host(error, where)
    if isinstance(error, Unauthorized):
        return refused("database-privilege", what, "grant the permission to the user")
    if isinstance(error, InvalidRequest):
        return SetupError(
            what,
            "run `bridge init`, or correct keyspace, table and permissions",
            code="journal-unfit",
        )
    return outage(what, "check that enough replicas are up")


def _no_host(error: NoHostAvailable, where: str) -> BridgeError:
    failures = list(error.errors.values()) if error.errors else [error]
    what = f"{where}: no node can be used: {'; '.join(sorted(set(map(str, failures))))}"
    # A node also fails a login while it cannot read the replicas of system_auth.
    if (
        any(isinstance(failure, AuthenticationFailed) for failure in failures)
        and _NO_REPLICAS not in what
    ):
        return refused("database-login", what)
    if "IP address mismatch" in what:
        hint = "nodes are verified by IP address: set ssl_server_name to a name in the certificate"
        return refused("database-tls", what, hint)
    hint = "check that the nodes are up, and whether they require TLS or a client certificate"
    return network_error(what, reached=True, hint=hint)  # the names were resolved before
