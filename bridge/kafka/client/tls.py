"""librdkafka's ``ssl.*`` properties as a context of Python's `ssl` module."""

import secrets
import ssl
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from bridge.config.security import KafkaSecurity
from bridge.errors import ConfigError

__all__ = ["TLS_PROPERTIES", "tls_context", "trust"]

TLS_PROPERTIES = frozenset(
    {
        "ssl.ca.location",
        "ssl.ca.pem",
        "ssl.certificate.location",
        "ssl.certificate.pem",
        "ssl.cipher.suites",
        "ssl.crl.location",
        "ssl.endpoint.identification.algorithm",
        "ssl.key.location",
        "ssl.key.password",
        "ssl.key.pem",
        "ssl.keystore.location",
        "ssl.keystore.password",
    }
)
"""The ``ssl.*`` properties that `tls_context` honours."""


class _Context(ssl.SSLContext):
    """Sends and verifies a host name without its trailing dot, as librdkafka and curl do.

    The dot only keeps DNS from trying search domains. No certificate lists it, and Java's servers
    end a handshake that names it.
    """

    def wrap_bio(self, *arguments: Any, **keywords: Any) -> ssl.SSLObject:
        return super().wrap_bio(*arguments, **_without_dot(keywords))

    def wrap_socket(self, *arguments: Any, **keywords: Any) -> ssl.SSLSocket:
        return super().wrap_socket(*arguments, **_without_dot(keywords))


def _without_dot(keywords: dict[str, Any]) -> dict[str, Any]:
    name = keywords.get("server_hostname")
    return keywords | {"server_hostname": name.removesuffix(".")} if name else keywords


def tls_context(security: KafkaSecurity) -> ssl.SSLContext:
    """Build a client context that trusts and presents what librdkafka would.

    Raises:
        ConfigError: a certificate, key or keystore cannot be used.
    """
    properties = security.properties
    context = trust(properties, "ssl")
    context.check_hostname = security.verifies_host_name
    if not security.verifies_certificate:
        context.verify_mode = ssl.CERT_NONE
    if "ssl.crl.location" in properties:
        with _naming("ssl.crl.location"):
            context.load_verify_locations(properties["ssl.crl.location"])
        context.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
    if "ssl.cipher.suites" in properties:
        with _naming("ssl.cipher.suites"):
            context.set_ciphers(properties["ssl.cipher.suites"])
    if security.has_client_certificate:
        keystore = "ssl.keystore.location" in properties
        with _naming("ssl.keystore.*" if keystore else "ssl.certificate.* or ssl.key.*"):
            _load_client_certificate(context, properties)
    return context


def trust(properties: Mapping[str, str], prefix: str) -> ssl.SSLContext:
    """Build a client context that trusts ``PREFIX.ca.location`` and ``.ca.pem``, else the system.

    Raises:
        ConfigError: the CA cannot be read.
    """
    # Not create_default_context: it rejects certificates that librdkafka accepts.
    context = _Context(ssl.PROTOCOL_TLS_CLIENT)
    location = properties.get(f"{prefix}.ca.location", "probe")
    pem = properties.get(f"{prefix}.ca.pem")
    with _naming(f"{prefix}.ca.*"):
        if pem is not None:
            context.load_verify_locations(cadata=pem.encode("ascii", "ignore").decode())
        if location == "probe":
            if pem is None:
                context.load_default_certs()
        elif Path(location).is_dir():
            context.load_verify_locations(capath=location)
        else:
            context.load_verify_locations(cafile=location)
    return context


def _load_client_certificate(context: ssl.SSLContext, properties: Mapping[str, str]) -> None:
    certificate = properties.get("ssl.certificate.location")
    key = properties.get("ssl.key.location")
    if certificate is not None and key is not None:
        # Without a password OpenSSL would prompt for one.
        context.load_cert_chain(certificate, key, properties.get("ssl.key.password", ""))
        return
    # `ssl` loads keys from files only. The passphrase of this one never leaves the process.
    passphrase = secrets.token_hex(32).encode()
    with tempfile.NamedTemporaryFile(prefix="bridge-", suffix=".pem") as file:
        file.write(_encrypted_bundle(properties, passphrase))
        file.flush()
        context.load_cert_chain(file.name, password=passphrase)


def _encrypted_bundle(properties: Mapping[str, str], passphrase: bytes) -> bytes:
    """Return the client's key, encrypted, and its certificate chain as PEM."""
    from cryptography.hazmat.primitives import serialization  # noqa: PLC0415 - slow, rarely needed
    from cryptography.hazmat.primitives.serialization import pkcs12  # noqa: PLC0415

    pem = serialization.Encoding.PEM
    if "ssl.keystore.location" in properties:
        key, leaf, issuers = pkcs12.load_key_and_certificates(
            Path(properties["ssl.keystore.location"]).read_bytes(),
            properties.get("ssl.keystore.password", "").encode() or None,
        )
        if key is None or leaf is None:
            raise ValueError("it holds no private key with a certificate")
        chain = b"".join(certificate.public_bytes(pem) for certificate in (leaf, *issuers))
    else:
        chain, data = _pem(properties, "ssl.certificate"), _pem(properties, "ssl.key")
        password = properties.get("ssl.key.password") if b"ENCRYPTED" in data else None
        key = serialization.load_pem_private_key(data, password.encode() if password else None)
        chain = _certificates_only(chain)
    encryption = serialization.BestAvailableEncryption(passphrase)
    return key.private_bytes(pem, serialization.PrivateFormat.PKCS8, encryption) + chain


def _certificates_only(pem: bytes) -> bytes:
    """Drop the private key that a combined PEM file also holds."""
    from cryptography import x509  # noqa: PLC0415 - slow, rarely needed
    from cryptography.hazmat.primitives.serialization import Encoding  # noqa: PLC0415

    return b"".join(
        certificate.public_bytes(Encoding.PEM)
        for certificate in x509.load_pem_x509_certificates(pem)
    )


def _pem(properties: Mapping[str, str], prefix: str) -> bytes:
    if f"{prefix}.pem" in properties:
        return properties[f"{prefix}.pem"].encode()
    return Path(properties[f"{prefix}.location"]).read_bytes()


@contextmanager
def _naming(names: str) -> Iterator[None]:
    try:
        yield
    except (OSError, TypeError, ValueError) as e:  # TypeError: an encrypted key without a password
        raise ConfigError(
            f"kafka.properties: {names} cannot be used: {e}",
            "check its path, its format (PEM; PKCS#12 for a keystore) and its password; for a "
            "relay, `kafka.publisher: librdkafka` reads it without Python's TLS",
        ) from e
