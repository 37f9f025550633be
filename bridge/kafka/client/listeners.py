"""Find out which protocol a broker's listener speaks, and why its certificate is rejected.

Clients cannot: to them a protocol mismatch is a closed connection, just as a broker's restart is.
So only a response counts as evidence here, never the lack of one. No SASL credentials are sent.
"""

import socket
import ssl
import struct
from typing import BinaryIO

from bridge.config.security import KafkaSecurity
from bridge.errors import SetupError
from bridge.kafka.client.tls import tls_context, trust

__all__ = [
    "certificate_error",
    "client_certificate_error",
    "listener_error",
    "rejected_certificate",
]

_TIMEOUT_S = 2.0

_SASL_HANDSHAKE = (17, 1)
_API_VERSIONS = (18, 0)
_CORRELATION_ID = 0x62726467
_RESPONSE_BYTES_MAX = 65_536
_UNSUPPORTED_SASL_MECHANISM = 33
_ILLEGAL_SASL_STATE = 34

# OpenSSL's X509_V_ERR_* codes
_NOT_VALID_NOW = (9, 10)
_OTHER_HOST = (62, 64)

_CLIENT_CERTIFICATE_ALERTS = (
    "alert bad certificate",
    "alert certificate",  # required, expired, revoked, unknown
    "alert unknown ca",
    "alert unsupported certificate",
)


def listener_error(
    address: str, security: KafkaSecurity, mechanism: str | None
) -> SetupError | None:
    """Return why the listener at ``host:port`` cannot be used; None without evidence.

    Args:
        mechanism: the SASL mechanism as it is named on the wire; None without SASL.
    """
    try:
        context = tls_context(security) if security.uses_tls else None
        offered = _sasl_mechanisms(address, context)
    except TimeoutError, ConnectionRefusedError, socket.gaierror, ssl.SSLCertVerificationError:
        return None
    except OSError as e:
        return client_certificate_error(address, security, str(e)) or _transport_error(
            address, security
        )
    if offered is None or mechanism in offered or (mechanism is None and not offered):
        return None
    if mechanism is None:
        what = f"requires a SASL login ({', '.join(offered)})"
    elif not offered:
        what = "has no SASL login"
    else:
        return SetupError(
            f"Kafka: the listener {address} does not offer SASL mechanism {mechanism}",
            f"set sasl.mechanism to {' or '.join(offered)}, or connect to another listener",
            code="kafka-protocol",
        )
    return _mismatch(address, security, what, tls=security.uses_tls, sasl=bool(offered))


def certificate_error(address: str, security: KafkaSecurity) -> SetupError | None:
    """Return why the certificate at ``host:port`` is rejected; None if it is not, or unknown."""
    try:
        _connect(address, tls_context(security)).close()
    except ssl.SSLCertVerificationError as e:
        return rejected_certificate(address, e)
    except OSError:
        return None
    return None


def rejected_certificate(address: str, error: ssl.SSLCertVerificationError) -> SetupError:
    """Return the error for a broker's certificate that Python's TLS has rejected."""
    what = f"Kafka: the certificate of broker {address} is rejected: {error.verify_message}"
    if error.verify_code in _OTHER_HOST:
        hint = (
            "use a host name that the certificate lists, in kafka.bootstrap_servers and in the "
            "broker's advertised.listeners"
        )
        return SetupError(what, hint, code="kafka-host")
    if error.verify_code in _NOT_VALID_NOW:
        hint = "renew the certificate of the broker or its CA, or correct this host's clock"
    else:
        hint = "set ssl.ca.location or ssl.ca.pem to the CA that signed it"
    return SetupError(what, hint, code="kafka-tls")


def client_certificate_error(address: str, security: KafkaSecurity, text: str) -> SetupError | None:
    """Return an error if OpenSSL's `text` is a broker's alert about the client's certificate."""
    if not any(alert in text for alert in _CLIENT_CERTIFICATE_ALERTS):
        return None
    if security.has_client_certificate:
        what = "rejected the client certificate"
        hint = "check that it has not expired and that the broker trusts its CA"
    else:
        what = "requires a client certificate"
        hint = "set ssl.certificate.location and ssl.key.location, or ssl.keystore.location"
    return SetupError(f"Kafka: broker {address} {what}", hint, code="kafka-tls")


def _transport_error(address: str, security: KafkaSecurity) -> SetupError | None:
    """Try with TLS what failed without it, and the other way round."""
    sasl = security.mechanism is not None
    try:
        if security.uses_tls:
            sasl = bool(_sasl_mechanisms(address, None))
        else:
            any_server = trust({}, "ssl")
            any_server.check_hostname, any_server.verify_mode = False, ssl.CERT_NONE
            _connect(address, any_server).close()
    except OSError as e:
        if "alert" not in str(e):  # only a TLS server sends one
            return None
    what = "does not use TLS" if security.uses_tls else "uses TLS"
    return _mismatch(address, security, what, tls=not security.uses_tls, sasl=sasl)


def _mismatch(
    address: str, security: KafkaSecurity, what: str, *, tls: bool, sasl: bool
) -> SetupError:
    protocol = ("SASL_" if sasl else "") + ("SSL" if tls else "PLAINTEXT")
    return SetupError(
        f"Kafka: the listener {address} {what}, but security.protocol is {security.protocol}",
        f"connect to the port of a {security.protocol} listener, or set security.protocol to "
        f"{protocol}",
        code="kafka-protocol",
    )


def _connect(address: str, context: ssl.SSLContext | None) -> socket.socket:
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    connection = socket.create_connection((host, int(port)), _TIMEOUT_S)
    return connection if context is None else context.wrap_socket(connection, server_hostname=host)


def _sasl_mechanisms(address: str, context: ssl.SSLContext | None) -> list[str] | None:
    """Return the mechanisms that a listener offers: none without SASL, None if it does not say.

    Raises:
        OSError: it does not respond as Kafka does.
    """
    with _connect(address, context) as connection, connection.makefile("rb") as stream:
        _exchange(connection, stream, _API_VERSIONS, b"")
        try:
            # No broker offers the empty mechanism, so it lists its own instead of starting a login.
            body = _exchange(connection, stream, _SASL_HANDSHAKE, struct.pack(">h", 0))
            error, count = struct.unpack_from(">hi", body)
            names, at = [], 6
            for _ in range(count):
                (size,) = struct.unpack_from(">h", body, at)
                names.append(body[at + 2 : at + 2 + size].decode(errors="replace"))
                at += 2 + size
        except OSError, struct.error:
            return None
    if error == _ILLEGAL_SASL_STATE:
        return []
    return names if error == _UNSUPPORTED_SASL_MECHANISM and names else None


def _exchange(
    connection: socket.socket, stream: BinaryIO, api: tuple[int, int], body: bytes
) -> bytes:
    request = struct.pack(">hhih", *api, _CORRELATION_ID, len(b"bridge")) + b"bridge" + body
    connection.sendall(struct.pack(">i", len(request)) + request)
    size, correlation_id = struct.unpack(">ii", stream.read(8).ljust(8, b"\0"))
    if correlation_id != _CORRELATION_ID or not 4 <= size <= _RESPONSE_BYTES_MAX:
        raise ConnectionError("no Kafka response")
    return stream.read(size - 4)
