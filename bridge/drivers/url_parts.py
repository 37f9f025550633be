"""Splits the URL of any database or store, without its driver.

The configuration checks URLs where no driver may be installed. SQLAlchemy's `make_url` is slow to
import, refuses ``host:port,host:port``, and drops empty options; `urlsplit` knows only one host.
"""

import re
from typing import Final
from urllib.parse import SplitResult, parse_qsl, unquote, urlsplit

__all__ = ["UrlParts", "scheme_of", "with_scheme"]

_AROUND_HOSTS: Final = re.compile(r"([^/]*//(?:[^/]*@)?)([^/?#]*)(.*)", re.DOTALL)


def scheme_of(url: str) -> str:
    """Return the scheme in lower case, with its driver if it names one."""
    return url.partition("://")[0].lower()


def with_scheme(url: str, scheme: str) -> str:
    """Replace the scheme, and keep the rest of the URL as it is written."""
    return f"{scheme}://{url.partition('://')[2]}"


class UrlParts:
    """The parts of ``scheme://user:password@host:port,host:port/name?option=value``.

    A property raises `ValueError` if its part is malformed. That message may quote the password.

    Attributes:
        addresses: each ``host`` or ``host:port``, as written.
        without_hosts: the URL without them.
    """

    def __init__(self, url: str) -> None:
        found = _AROUND_HOSTS.fullmatch(url)
        if found is None:
            raise ValueError("not a URL")
        head, addresses, tail = found.groups()
        self.addresses = addresses.split(",")
        self.without_hosts = head + tail

    @property
    def hosts(self) -> list[str]:
        """The addresses without their ports, and without the brackets of IPv6."""
        return [re.sub(r":\d*$", "", address).strip("[]") for address in self.addresses]

    @property
    def ports(self) -> list[int | None]:
        """The port of each host."""
        return [urlsplit(f"//{address}").port for address in self.addresses]

    @property
    def user(self) -> str | None:
        user = self._rest.username
        return user and unquote(user)

    @property
    def password(self) -> str | None:
        password = self._rest.password
        return password and unquote(password)

    @property
    def name(self) -> str:
        """The database, keyspace, table or prefix: the path without its outer slashes."""
        return self._rest.path.strip("/")

    @property
    def query(self) -> str:
        """The options, as written."""
        return self._rest.query

    @property
    def options(self) -> dict[str, str]:
        """The last value of each option, even an empty one."""
        return dict(parse_qsl(self.query, keep_blank_values=True))

    @property
    def has_stray_delimiter(self) -> bool:
        """Whether an "@" or "#" is out of place, as after a password that is not encoded."""
        rest = self._rest
        return rest.netloc.count("@") > 1 or "@" in rest.path + rest.query or bool(rest.fragment)

    @property
    def _rest(self) -> SplitResult:
        return urlsplit(self.without_hosts)
