"""A database URL that is read again for each connection, because its credentials rotate.

Adapters pass it on as any other string. A function that connects calls `current_url` first.
"""

import re
from typing import Final, Protocol, Self

__all__ = ["RenewableUrl", "UrlSource", "current_login", "current_url", "without_login"]

_USER_INFO: Final = re.compile(r"(?<=://)[^/?]*@")
_LOGIN_OPTION: Final = re.compile(r"(?<=[?&])(user|username|password|passwd)=[^&]*")


class UrlSource(Protocol):
    """The origin of a `RenewableUrl`."""

    def read(self) -> RenewableUrl:
        """Return the URL to connect with now; thread-safe, and never fails."""


class RenewableUrl(str):
    """The URL that `source` held at some time."""

    __slots__ = ("source",)
    source: UrlSource

    @classmethod
    def of(cls, url: str, source: UrlSource) -> Self:
        renewable = cls(url)
        renewable.source = source
        return renewable


def current_url(url: str) -> str:
    """Return the URL for a new connection."""
    return url.source.read() if isinstance(url, RenewableUrl) else url


def current_login(url: str) -> str:
    """Return the URL for a second connection to the same server, with the current credentials."""
    current = current_url(url)
    return current if without_login(current) == without_login(url) else url


def without_login(url: str) -> str:
    """Return the part of a URL that a rotation of credentials does not change."""
    return _LOGIN_OPTION.sub(r"\1=", _USER_INFO.sub("", url, count=1))
