"""Errors for the ways in which a database connection fails, whichever driver reports them."""

import re
from collections.abc import Mapping
from typing import Final, Literal

from bridge.drivers.renewable_url import without_login
from bridge.errors import SetupError, UnavailableError

__all__ = [
    "CONNECT_TIMEOUT_S",
    "RESPONSE_TIMEOUT_S",
    "DeadlockError",
    "Refusal",
    "mark_reached",
    "network_error",
    "not_connected",
    "outage",
    "refused",
    "was_reached",
]

CONNECT_TIMEOUT_S = 10
"""Limit for connecting to one SQL server, and for each step of its handshake."""

RESPONSE_TIMEOUT_S = 900
"""Silence after which an SQL server counts as lost. Sorting a large backfill takes minutes."""

Refusal = Literal[
    "database-login", "database-tls", "database-host", "database-unknown", "database-privilege"
]

_HINTS: Final[Mapping[Refusal, str]] = {
    "database-login": "the login was rejected: check the user and the password in the URL",
    "database-tls": (
        "TLS failed: check the CA file, the client certificate, and that the server offers TLS "
        "with a certificate for the host in the URL"
    ),
    "database-host": "the host name does not resolve: correct it in the URL",
    "database-unknown": "it does not exist: correct the database in the URL, or create it",
    "database-privilege": (
        "a privilege is missing: grant it; on PostgreSQL or MySQL, run `bridge init --relay-role "
        "ROLE` as a user that may grant it"
    ),
}

# Drivers pass on the words of OpenSSL and of the resolver, but not their exceptions. A connection
# that merely broke ("unexpected eof", "SSL SYSCALL error") is an outage and must not match.
_TLS_REJECTED: Final = re.compile(
    r"certificate.verify.failed|wrong.version.number|unsupported.protocol|unknown.protocol"
    r"|hostname '\S+' doesn't match"
    r"|alert.(unknown.ca|bad.certificate|certificate.\w+|handshake.failure|protocol.version)",
    re.IGNORECASE,
)
_NO_SUCH_HOST: Final = re.compile(
    r"Name or service not known|Name does not resolve|No address associated with hostname"
    r"|nodename nor servname|DNS query name does not exist|Unknown (MySQL )?server host .*\(-[25]\)"
)
_RESOLVER_DOWN: Final = re.compile(r"Temporary failure in name resolution|server host .*\(-3\)")

_CAUSES: Final = {
    r"[Tt]oo many (connections|clients)|connection slots are reserved|max_user_connections": (
        "a limit on connections is reached: raise that of the server, the database or the user"
    ),
    r"in a read-only transaction": (
        "the server refuses writes: wait for the end of its maintenance, or turn "
        "default_transaction_read_only off"
    ),
}
"""Outages of a server that is up, by its message."""

_NO_SLOT: Final = re.compile(r"exceeds \W?max_wal_senders|all replication slots are in use")
_MORE_SLOTS: Final = (
    "drop the replication slots that nothing uses, or raise max_replication_slots and "
    "max_wal_senders: a relay takes two of each, and a further shard or a command that queries "
    "the journal one more"
)

_reached: set[str] = set()


class DeadlockError(UnavailableError):
    """The server has rolled back this side of a deadlock, so that the other side can go on."""


def mark_reached(server: str) -> None:
    """Record that this process has connected to a server, named by its URL or its kind."""
    _reached.add(without_login(server))


def was_reached(server: str) -> bool:
    """Return whether `mark_reached` was called for a server."""
    return without_login(server) in _reached


def refused(code: Refusal, what: str, hint: str | None = None) -> SetupError:
    """Return the error for a failure that a retry cannot fix; `hint` replaces the usual one."""
    return SetupError(what, hint or _HINTS[code], code=code)


def outage(what: str, hint: str = "check that the database is up") -> UnavailableError:
    """Return the error for a failure that a retry may fix; a cause in `what` replaces `hint`."""
    if _NO_SLOT.search(what):
        return UnavailableError(what, _MORE_SLOTS, code="database-slots")
    hint = next((own for cause, own in _CAUSES.items() if re.search(cause, what)), hint)
    return UnavailableError(what, hint, code="database-unavailable")


def not_connected(journal: str) -> UnavailableError:
    """Return the error for reading a journal whose connection was lost."""
    return outage(f"journal {journal} is not connected")


def network_error(
    what: str, *, reached: bool, hint: str = "check that the database is up, and its host and port"
) -> SetupError | UnavailableError:
    """Classify a failure below the database's protocol by the driver's message in `what`.

    Args:
        reached: this process has connected before. The host name is right then: DNS records vanish
            for a while during a failover, or while a pod restarts.
        hint: for an outage.
    """
    if _TLS_REJECTED.search(what):
        return refused("database-tls", what)
    if _NO_SUCH_HOST.search(what):
        if not reached:
            return refused("database-host", what)
        return outage(what, "the host name no longer resolves: check DNS, and the host in the URL")
    if _RESOLVER_DOWN.search(what):
        return outage(what, "DNS does not respond: check the resolver, and the host in the URL")
    return outage(what, hint)
