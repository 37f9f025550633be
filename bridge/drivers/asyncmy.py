"""Connect through asyncmy as the other drivers of MySQL do: with TLS if the server offers it."""

import ssl
from functools import cache
from typing import Any

import asyncmy
from asyncmy.constants.CLIENT import SSL

__all__ = ["connect_preferring_tls"]

_Base: Any = asyncmy.Connection  # its stubs lack the members that are used here


async def connect_preferring_tls(**options: Any) -> Any:
    """Return a connection. Without a CA in the URL, no driver verifies the certificate."""
    connection = _Connection(**options, ssl=_context())
    await connection.connect()
    return connection


class _Connection(_Base):  # type: ignore[misc]
    """asyncmy either insists on TLS or never uses it, so this decides at the server's greeting."""

    async def _get_server_information(self) -> None:
        await super()._get_server_information()
        if not self.server_capabilities & SSL:
            self._ssl_context = None
            self._client_flag &= ~SSL


@cache
def _context() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
