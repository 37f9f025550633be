"""Classifies the database's errors that mean a wrong URL at the first start, and an outage later.

A switch-over, a restarted pod and a rotated password all look like a wrong URL for a while. The
adapters report a `SetupError`. If a relay has committed a cursor, the configuration has worked.
"""

import math
from collections.abc import Callable, Mapping
from typing import Final

from bridge.drivers.renewable_url import RenewableUrl, current_url
from bridge.errors import BridgeError, ErrorCode, UnavailableError

__all__ = ["OutageClassifier"]

_HINTS: Final[Mapping[ErrorCode, str]] = {
    "database-not-primary": (
        "either a switch-over or maintenance is in progress, and this ends with it; or the "
        "journal's url is wrong: point it at the primary"
    ),
    "database-host": (
        "either the name is missing from DNS during a failover or a restart, and this ends with "
        "it; or the journal's url is wrong: correct its host"
    ),
}
_LOGIN_HINT: Final = (
    "either the credentials are being rotated, and this ends when url_file has the new ones; or "
    "the user or the password in that file is wrong: correct it"
)
_REVOKED_HINT: Final = "the user in url_file may have been dropped: the relay connects again"
_OF_REVOKED_USER: Final[tuple[ErrorCode, ...]] = ("database-privilege", "database-error")
"""A session outlives its user, and then its statements fail with these."""


class OutageClassifier:
    """Decides for one shard, or for one start of a relay.

    Args:
        url: the journal's `connection_url`.

    Attributes:
        limit_ms: how long a shard retries such an outage. A run that is to end needs a limit,
            because the URL may be wrong after all.
    """

    def __init__(self, url: str = "", limit_ms: float = math.inf) -> None:
        self._url = url
        self._retried: str | None = None
        self.limit_ms = limit_ms

    def as_outage(
        self, error: BridgeError, has_cursor: Callable[[], bool]
    ) -> UnavailableError | None:
        """Return the outage that an error stands for; None if it keeps its meaning.

        Args:
            has_cursor: called only if the result depends on it.
        """
        hint = None if isinstance(error, UnavailableError) else self._hint(error.code)
        if hint is None or not has_cursor():
            return None
        return UnavailableError(error.what, hint, code=error.code)

    def _hint(self, code: ErrorCode) -> str | None:
        if code == "database-login" and isinstance(self._url, RenewableUrl):
            return _LOGIN_HINT
        if code in _OF_REVOKED_USER and isinstance(self._url, RenewableUrl):
            before, self._retried = self._retried, current_url(self._url)
            return None if self._retried == before else _REVOKED_HINT
        return _HINTS.get(code)
