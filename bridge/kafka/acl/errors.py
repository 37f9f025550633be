"""A missing ACL: a setup error at the start, an interruption for a process that was working."""

from bridge.errors import BridgeError, SetupError, UnavailableError

__all__ = ["AclError", "is_acl_missing_at_start"]

_START_S = 30.0
"""After this time an idle process counts as working, too."""

_HINT = "grant the ACL: `bridge check --connect` names the missing ones, `bridge acls` prints all"


class AclError(UnavailableError):
    """Kafka denies an operation.

    A relay or projection that was working retries it like an outage, because ACLs get withdrawn and
    granted again. Every other process exits with the code of a setup error.
    """

    exit_code = SetupError.exit_code

    def __init__(self, what: str, hint: str | None = _HINT) -> None:
        super().__init__(what, hint, code="kafka-acl")


def is_acl_missing_at_start(error: BridgeError, running_s: float, *, has_worked: bool) -> bool:
    """Return whether `error` is a missing ACL that should exit the process, not be retried."""
    return isinstance(error, AclError) and not has_worked and running_s < _START_S
