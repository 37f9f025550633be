"""Chooses the publisher that `kafka.publisher` asks for."""

from functools import lru_cache
from importlib.util import find_spec
from typing import Literal

from bridge.errors import ConfigError
from bridge.kafka.client.listeners import certificate_error
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.publisher import KafkaPublisher
from bridge.kafka.produce.transactional import TransactionalPublisher
from bridge.logs import get_logger

__all__ = ["chosen_publisher", "librdkafka_reason"]

# ruff: noqa: PLC0415 - aiokafka is slow to import, and most commands do without it

_log = get_logger("bridge.kafka")

_Wanted = Literal["auto", "bulk", "librdkafka"]

_HONOURED = frozenset(
    {
        "compression.codec",
        "compression.type",
        "enable.ssl.certificate.verification",
        "security.protocol",
    }
)
"""In addition to the properties that aiokafka's connections take."""

_IRRELEVANT = (
    "fetch.",
    "log_level",
    "max.partition.fetch.bytes",
    "metadata.max.age.ms",
    "queue.buffering.max.",
    "queued.",
    "session.timeout.ms",
)
"""How the properties begin that concern consumers, or a queue or timer that bulk does not have."""


def librdkafka_reason(wanted: _Wanted, settings: KafkaSettings) -> str | None:
    """Return why librdkafka is to publish; None if bulk is. It connects to nothing.

    Raises:
        ConfigError: `bulk` is wanted, and would ignore a property.
    """
    if wanted == "librdkafka":
        return "kafka.publisher selects it"
    reason = _obstacle(settings)
    if reason and wanted == "bulk":
        hint = "change kafka.properties, or set kafka.publisher to auto"
        raise ConfigError(f"kafka.publisher is bulk, but {reason}", hint)
    return reason


def chosen_publisher(wanted: _Wanted, settings: KafkaSettings) -> type[TransactionalPublisher]:
    """Return the publisher's class, and log it once. Raises as `librdkafka_reason` does."""
    return _chosen(wanted, settings.bootstrap_servers, tuple(settings.properties.items()))


@lru_cache(1)
def _chosen(
    wanted: _Wanted, servers: str, properties: tuple[tuple[str, str], ...]
) -> type[TransactionalPublisher]:
    settings = KafkaSettings(servers, dict(properties))
    reason = librdkafka_reason(wanted, settings)
    if reason is None and wanted == "auto" and _only_librdkafka_may_trust(settings):
        reason = "the CAs that Python trusts do not include that of the brokers"
    if reason is not None:
        _log.info("publisher_chosen", publisher="librdkafka", why=reason)
        return KafkaPublisher
    from bridge.kafka.produce.bulk.publisher import BulkPublisher

    _log.info("publisher_chosen", publisher="bulk")
    return BulkPublisher


def _obstacle(settings: KafkaSettings) -> str | None:
    from bridge.kafka.client.aiokafka_adapter import SUPPORTED_PROPERTIES, client_options

    security = settings.security
    others = security.properties.keys() - _HONOURED - SUPPORTED_PROPERTIES
    if names := sorted(name for name in others if not name.startswith(_IRRELEVANT)):
        return f"only librdkafka supports {', '.join(names)}"
    if security.mechanism == "GSSAPI" and find_spec("gssapi") is None:
        return "Kerberos needs librdkafka or the package gssapi"
    try:
        client_options(settings.properties, settings.bootstrap_servers)
    except ConfigError as e:
        return e.what
    return None


def _only_librdkafka_may_trust(settings: KafkaSettings) -> bool:
    """Without a configured CA, Python and librdkafka may look for the system's in other places."""
    security = settings.security
    has_ca = security.properties.get("ssl.ca.location", "probe") != "probe"
    if not security.uses_tls or has_ca or "ssl.ca.pem" in security.properties:
        return False
    return certificate_error(settings.addresses[0], security) is not None
