"""Validates the Kafka security properties as a whole.

librdkafka ignores every property that `security.protocol` does not use. A CA or a password with the
default protocol would therefore silently give an unencrypted, anonymous connection.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from string import whitespace
from typing import Final

from bridge.config.problems import suggestion
from bridge.config.section import Violation

__all__ = ["MSK_IAM", "KafkaSecurity", "SecurityWarning", "security_violations"]

MSK_IAM: Final = "AWS_MSK_IAM"
"""The Java client's name for Amazon MSK IAM. Both clients run it as OAUTHBEARER."""

_PASSWORD_MECHANISMS: Final = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
_MECHANISMS: Final = (*_PASSWORD_MECHANISMS, "OAUTHBEARER", "GSSAPI", MSK_IAM)

_ALIASES: Final = {
    "sasl.mechanisms": "sasl.mechanism",
    "sasl.oauthbearer.client.credentials.client.id": "sasl.oauthbearer.client.id",
    "sasl.oauthbearer.client.credentials.client.secret": "sasl.oauthbearer.client.secret",
}
_TLS_PREFIXES: Final = ("ssl.", "enable.ssl.")
_SASL_PREFIXES: Final = ("sasl.", "enable.sasl.")
_USED_ONLY_BY: Final = {
    ("sasl.username", "sasl.password"): _PASSWORD_MECHANISMS,
    ("sasl.oauthbearer.", "enable.sasl.oauthbearer."): ("OAUTHBEARER",),
    ("sasl.kerberos.",): ("GSSAPI",),
}
_OIDC_PREFIXES: Final = ("sasl.oauthbearer.client.", "sasl.oauthbearer.token.")
_CERTIFICATES: Final = ("ssl.certificate.location", "ssl.certificate.pem")
_KEYS: Final = ("ssl.key.location", "ssl.key.pem")
_KEYSTORE: Final = "ssl.keystore.location"


@dataclass(frozen=True, slots=True)
class SecurityWarning:
    """A setting that works, but exposes the connection."""

    what: str
    hint: str


class KafkaSecurity:
    """The protocol and the login that librdkafka properties select.

    Attributes:
        properties: those with a value, as librdkafka reads them: aliases under their main names,
            and values without leading white space.
        protocol: ``PLAINTEXT``, ``SSL``, ``SASL_PLAINTEXT`` or ``SASL_SSL``.
        mechanism: the SASL mechanism; None without SASL.
    """

    def __init__(self, properties: Mapping[str, str]) -> None:
        trimmed = ((name, str(value).lstrip(whitespace)) for name, value in properties.items())
        self.properties = {_ALIASES.get(name, name): value for name, value in trimmed if value}
        self.protocol = self.properties.get("security.protocol", "PLAINTEXT").upper()
        sasl = self.protocol.startswith("SASL")
        self.mechanism = self.properties.get("sasl.mechanism", "GSSAPI") if sasl else None

    @property
    def uses_tls(self) -> bool:
        """Whether connections are encrypted."""
        return self.protocol.endswith("SSL")

    @property
    def uses_oidc(self) -> bool:
        """Whether tokens come from an OIDC token endpoint."""
        return self.properties.get("sasl.oauthbearer.method", "").lower() == "oidc"

    @property
    def has_client_certificate(self) -> bool:
        """Whether the client presents a certificate (mTLS)."""
        return any(name in self.properties for name in (*_CERTIFICATES, _KEYSTORE))

    @property
    def verifies_certificate(self) -> bool:
        """Whether a broker's certificate must be signed by a trusted CA."""
        value = self.properties.get("enable.ssl.certificate.verification", "true")
        return value.lower() not in ("false", "f", "0")

    @property
    def verifies_host_name(self) -> bool:
        """Whether a broker's certificate must also name its host."""
        algorithm = self.properties.get("ssl.endpoint.identification.algorithm", "https")
        return self.verifies_certificate and algorithm.lower() != "none"

    def __str__(self) -> str:
        parts = ["TLS" if self.uses_tls else "not encrypted"]
        if self.has_client_certificate:
            parts.append("client certificate")
        if self.mechanism is not None:
            parts.append(f"{self.mechanism} login")
        elif not self.has_client_certificate:
            parts.append("no login")
        return f"{self.protocol}: {', '.join(parts)}"

    def warnings(self) -> Iterator[SecurityWarning]:
        """Yield the settings that let a third party read or impersonate."""
        if self.uses_tls and not self.verifies_certificate:
            yield SecurityWarning(
                "enable.ssl.certificate.verification is false: any server can pose as a broker",
                "remove it, and set ssl.ca.location to the CA of the brokers",
            )
        elif self.uses_tls and not self.verifies_host_name:
            yield SecurityWarning(
                "ssl.endpoint.identification.algorithm is none: any holder of a certificate from "
                "the same CA can pose as a broker",
                "remove it, and connect by a host name that the brokers' certificates list",
            )
        if not self.uses_tls and self.mechanism in ("PLAIN", "OAUTHBEARER"):
            yield SecurityWarning(
                f"SASL_PLAINTEXT sends the {self.mechanism} credentials unencrypted",
                "use security.protocol SASL_SSL",
            )


def security_violations(
    bootstrap_servers: str, properties: Mapping[str, str]
) -> Iterator[Violation]:
    """Yield the settings of the `kafka` section that would be ignored or are incomplete."""
    security = KafkaSecurity(properties)
    for server in bootstrap_servers.split(","):
        scheme, found, _ = server.strip().partition("://")
        if found and scheme.upper() != security.protocol:
            what = f"names protocol {scheme}, but security.protocol is {security.protocol}"
            yield ("bootstrap_servers",), what
            break
    written = {_ALIASES.get(name, name): name for name in properties}
    for alias, name in _ALIASES.items():
        if alias in properties and properties.get(name, properties[alias]) != properties[alias]:
            yield ("properties", alias), f"is another name for {name}, which has another value"
    problems = list(_ignored(security)) or [*_login_problems(security), *_key_problems(security)]
    for name, what in problems:
        yield ("properties", written.get(name, name)), what


def _ignored(security: KafkaSecurity) -> Iterator[tuple[str, str]]:
    tls = [name for name in security.properties if name.startswith(_TLS_PREFIXES)]
    sasl = [name for name in security.properties if name.startswith(_SASL_PREFIXES)]
    wanted = "SASL_SSL" if sasl or security.mechanism else "SSL"
    default = "" if "security.protocol" in security.properties else " (the default)"
    for names, used, effect in (
        (tls, security.uses_tls, "would not be encrypted"),
        (sasl, security.mechanism is not None, "would have no SASL login"),
    ):
        if names and not used:
            what = (
                f"{security.protocol}{default} ignores {', '.join(names)}, so the connection "
                f"{effect}; set it to {wanted}, or remove what it ignores"
            )
            yield "security.protocol", what


def _login_problems(security: KafkaSecurity) -> Iterator[tuple[str, str]]:
    mechanism, given = security.mechanism, security.properties
    if mechanism is None:
        return
    if mechanism not in _MECHANISMS:
        yield "sasl.mechanism", f"is unknown; {suggestion(mechanism.upper(), _MECHANISMS)}"
        return
    if "sasl.mechanism" not in given and not any(n.startswith("sasl.kerberos.") for n in given):
        yield "sasl.mechanism", f"is required with {security.protocol}: {', '.join(_MECHANISMS)}"
        return
    for prefixes, mechanisms in _USED_ONLY_BY.items():
        if mechanism not in mechanisms:
            what = f"is ignored with sasl.mechanism {mechanism}; remove it, or change the mechanism"
            yield from ((name, what) for name in given if name.startswith(prefixes))
    if mechanism in _PASSWORD_MECHANISMS:
        missing = (name for name in ("sasl.username", "sasl.password") if name not in given)
        yield from ((name, f"is required with sasl.mechanism {mechanism}") for name in missing)
    elif mechanism == MSK_IAM and not security.uses_tls:
        yield "security.protocol", f"must be SASL_SSL with sasl.mechanism {MSK_IAM}"
    elif mechanism == "OAUTHBEARER" and not security.uses_oidc:
        unsecured = "enable.sasl.oauthbearer.unsecure.jwt" in given
        if not unsecured or any(name.startswith(_OIDC_PREFIXES) for name in given):
            what = f"must be oidc, or no token is fetched; for Amazon MSK use mechanism {MSK_IAM}"
            yield "sasl.oauthbearer.method", what


def _key_problems(security: KafkaSecurity) -> Iterator[tuple[str, str]]:
    certificates = [name for name in _CERTIFICATES if name in security.properties]
    keys = [name for name in _KEYS if name in security.properties]
    keystore = [_KEYSTORE] if _KEYSTORE in security.properties else []
    for first, *others in (names for names in (keystore + certificates, keys) if names):
        yield from ((name, f"conflicts with {first}; set only one") for name in others)
    if certificates and not keys and not keystore:
        yield certificates[0], f"needs its private key: set {' or '.join(_KEYS)}"
    if keys and not certificates:
        yield keys[0], f"needs its certificate: set {' or '.join(_CERTIFICATES)}"
