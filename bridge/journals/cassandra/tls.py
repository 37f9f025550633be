"""The TLS options of a Cassandra URL."""

import ssl
from dataclasses import dataclass

from bridge.drivers.failures import refused
from bridge.errors import ConfigError

__all__ = ["TLS_OPTIONS", "Tls"]

_NAMES = ("ssl", "ssl_ca", "ssl_cert", "ssl_key", "ssl_server_name")
TLS_OPTIONS = ", ".join(_NAMES)


@dataclass(frozen=True, slots=True)
class Tls:
    """How to verify the nodes, and how to identify to them. Verification cannot be turned off.

    Attributes:
        ca: PEM file; None: the system's CAs.
        cert: PEM file with the client's certificate, and with its key unless `key` names a file.
        server_name: must be in every node's certificate; None: the node's IP address must be.
    """

    ca: str | None
    cert: str | None
    key: str | None
    server_name: str | None

    @classmethod
    def take_from(cls, options: dict[str, str]) -> Tls | None:
        """Remove the TLS options from those of a URL. Any of them but ``ssl=false`` turns TLS on.

        Raises:
            ConfigError: they are empty, incomplete or contradictory.
        """
        given = {name: options.pop(name) for name in _NAMES if name in options}
        switch = given.pop("ssl", "true" if given else "false").lower()
        if problem := _problem(switch, given):
            raise ConfigError(f"cassandra url: {problem}", "correct the URL's query string")
        return cls(*map(given.get, _NAMES[1:])) if switch == "true" else None

    def context(self) -> ssl.SSLContext:
        """Read the files now, so that a new session uses renewed certificates.

        Raises:
            SetupError: a file cannot be used.
        """
        reading = f"ssl_ca {self.ca}"
        try:
            context = ssl.create_default_context(cafile=self.ca)
            if self.cert is not None:
                reading = f"ssl_cert {self.cert} and its key"
                # Without a password OpenSSL would prompt for that of an encrypted key.
                context.load_cert_chain(self.cert, self.key, password="")
        except OSError as e:
            hint = "name readable PEM files; the key must not be encrypted"
            raise refused("database-tls", f"Cassandra: reading {reading}: {e}", hint) from None
        return context

    def driver_options(self) -> dict[str, str] | None:
        """Return the driver's `ssl_options`."""
        return {"server_hostname": self.server_name} if self.server_name else None


def _problem(switch: str, given: dict[str, str]) -> str | None:
    if switch not in {"true", "false"}:
        return "ssl must be true or false"
    if empty := [name for name, value in given.items() if not value]:
        return f"{', '.join(empty)} is empty"
    if switch == "false" and given:
        return f"ssl=false contradicts {', '.join(given)}"
    if "ssl_key" in given and "ssl_cert" not in given:
        return "ssl_key needs ssl_cert"
    return None
