"""The error classes, one for each action that the caller must take.

Every error says what happened, where, and what to do next. Its class decides the exit code, so that
a supervisor can distinguish "restart" from "an operator must act".
"""

from typing import Literal

__all__ = [
    "BridgeError",
    "ConfigError",
    "ErrorCode",
    "FencedError",
    "OperatorError",
    "PausedError",
    "SetupError",
    "UnavailableError",
    "needs_operator",
    "shortened",
]

MAX_SHOWN = 200
"""Characters of a user's value that a message quotes."""

ErrorCode = Literal[
    # Exit code 2
    "config",
    "service-port",
    # Exit code 3
    "extra-missing",
    "kafka-login",
    "kafka-tls",
    "kafka-host",
    "kafka-protocol",
    "kafka-acl",
    "kafka-policy",
    "database-login",
    "database-tls",
    "database-host",
    "database-unknown",
    "database-privilege",
    "database-not-primary",
    "database-settings",
    "registry-login",
    "registry-tls",
    "registry-url",
    "journal-unfit",
    "risk-refused",
    "install-conflict",
    "transaction-blocks",
    "events-present",
    "topic-settings",
    "topic-missing",
    "unsupported",
    "setup",
    # Exit code 4
    "kafka-unavailable",
    "kafka-replicas",
    "kafka-open-transaction",
    "database-unavailable",
    "database-standbys",
    "database-slots",
    "registry-unavailable",
    "handler-unavailable",
    "journal-stalled",
    "shard-stalled",
    "check-overdue",
    "local-disk",
    "projection-rebuilding",
    "unavailable",
    # Exit code 5
    "relays-running",
    "paused",
    "fenced",
    # Exit code 6
    "event-unsendable",
    "event-unreadable",
    "event-order",
    "database-changed",
    "ids-reused",
    "ordering-changed",
    "outbox-purged",
    "log-lost",
    "log-unreadable",
    "database-error",
    "cursor-lost",
    "state-lost",
    "state-unreadable",
    "take-over-refused",
    "topic-changed",
    "topic-collision",
    "routing-changed",
    "format-changed",
    "schema-changed",
    "shards-mismatch",
    "change-unfinished",
    "recovery-refused",
    "reanchor-refused",
    "cut-over-refused",
    "command-refused",
    "loss-reported",
    "replay-incomplete",
    "projection-handler",
    "projection-offsets",
    "projection-stores",
    "projection-tags",
    "operator",
    # Exit code 70
    "internal",
]
"""Stable error codes; never rename or reuse one. An error defaults to the code of its class."""


class BridgeError(Exception):
    """Base of all errors of this package.

    Args:
        what: what happened and where, in one sentence.
        hint: what to do next; shown on its own line.
        code: overrides the code of the class.
    """

    exit_code = 70
    code: ErrorCode = "internal"

    def __init__(
        self, what: str, hint: str | None = None, *, code: ErrorCode | None = None
    ) -> None:
        super().__init__(what)
        self.what = what
        self.hint = hint
        if code is not None:
            self.code = code

    def __str__(self) -> str:
        return self.what if self.hint is None else f"{self.what}\n  → {self.hint}"

    def detached(self) -> BridgeError:
        """Return a copy to keep: a traceback would keep the failed clients and sockets alive."""
        copy = type(self).__new__(type(self))
        BridgeError.__init__(copy, self.what, self.hint, code=self.code)
        return copy


class ConfigError(BridgeError):
    """The configuration is wrong: fix it and start again."""

    exit_code = 2
    code = "config"


class SetupError(BridgeError):
    """A server responds, but lacks a table, privilege or feature: fix the server."""

    exit_code = 3
    code = "setup"


class UnavailableError(BridgeError):
    """A server is unreachable or busy: a retry may succeed."""

    exit_code = 4
    code = "unavailable"


class FencedError(BridgeError):
    """Another relay has taken over: stop, and do not restart automatically."""

    exit_code = 5
    code: ErrorCode = "fenced"


class PausedError(FencedError):
    """An operator or a command has paused the journal: wait until the pause ends."""

    code = "paused"


class OperatorError(BridgeError):
    """Continuing could lose, duplicate or reorder events: an operator must decide."""

    exit_code = 6
    code = "operator"


def shortened(value: str) -> str:
    """Return the start of a value for a message; a column can hold megabytes."""
    return value if len(value) <= MAX_SHOWN else f"{value[:MAX_SHOWN]}… ({len(value)} characters)"


def needs_operator(error: BridgeError) -> bool:
    """Return whether waiting cannot fix the error: a person has to change something."""
    denied = error.code in ("kafka-login", "kafka-acl", "database-login", "database-privilege")
    return denied or not isinstance(error, UnavailableError | FencedError)
