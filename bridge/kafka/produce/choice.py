"""Chooses the publisher that `kafka.publisher` asks for."""

from functools import lru_cache
from importlib.util import find_spec
from typing import Literal

from bridge.errors import ConfigError
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.produce.publisher import KafkaPublisher
from bridge.kafka.produce.transactional import TransactionalPublisher
from bridge.logs import get_logger

__all__ = ["bulk_properties", "choose_publisher", "chosen_publisher", "librdkafka_reason"]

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

_FOR_CONSUMERS = frozenset(
    {
        "client.rack",
        "fetch.error.backoff.ms",
        "fetch.max.bytes",
        "fetch.message.max.bytes",
        "fetch.min.bytes",
        "fetch.queue.backoff.ms",
        "fetch.wait.max.ms",
        "max.partition.fetch.bytes",
        "queued.max.messages.kbytes",
        "queued.min.messages",
        "session.timeout.ms",
    }
)
"""librdkafka's producer ignores these too."""

_ONLY_ON_REQUEST = frozenset(
    {
        "log_level",
        "metadata.max.age.ms",
        "queue.buffering.max.kbytes",
        "queue.buffering.max.messages",
        "sasl.kerberos.service.name",
        "ssl.providers",
    }
)
"""They select librdkafka, but `publisher: bulk` does not fail for them. Bulk has no such log, timer
or queue, reads old keystores without a provider, and its Kerberos login is untested."""


def bulk_properties() -> frozenset[str]:
    """Return the properties with which `auto` selects bulk; aliases under their main names."""
    from bridge.kafka.client.aiokafka_adapter import SUPPORTED_PROPERTIES

    return (SUPPORTED_PROPERTIES | _HONOURED | _FOR_CONSUMERS) - _ONLY_ON_REQUEST


def librdkafka_reason(wanted: _Wanted, settings: KafkaSettings) -> str | None:
    """Return why librdkafka is to publish; None if bulk is. Only the configuration decides.

    Raises:
        ConfigError: `bulk` is wanted, and would ignore a property.
    """
    if wanted == "librdkafka":
        return "kafka.publisher selects it"
    reason = _obstacle(settings, requested=wanted == "bulk")
    if reason and wanted == "bulk":
        hint = "change kafka.properties, or set kafka.publisher to auto"
        raise ConfigError(f"kafka.publisher is bulk, but {reason}", hint)
    return reason


def choose_publisher(
    wanted: _Wanted, settings: KafkaSettings
) -> tuple[type[TransactionalPublisher], str | None]:
    """Return the publisher, and why if it is librdkafka's. Raises as `librdkafka_reason`."""
    if reason := librdkafka_reason(wanted, settings):
        return KafkaPublisher, reason
    from bridge.kafka.produce.bulk.publisher import BulkPublisher

    return BulkPublisher, None


def chosen_publisher(wanted: _Wanted, settings: KafkaSettings) -> type[TransactionalPublisher]:
    """Return the publisher's class, and log it once. Raises as `librdkafka_reason` does."""
    return _chosen(wanted, settings.bootstrap_servers, tuple(settings.properties.items()))


@lru_cache(1)
def _chosen(
    wanted: _Wanted, servers: str, properties: tuple[tuple[str, str], ...]
) -> type[TransactionalPublisher]:
    kind, reason = choose_publisher(wanted, KafkaSettings(servers, dict(properties)))
    if reason is None:
        _log.info("publisher_chosen", publisher="bulk")
    else:
        _log.info("publisher_chosen", publisher="librdkafka", why=reason)
    return kind


def _obstacle(settings: KafkaSettings, *, requested: bool) -> str | None:
    security = settings.security
    others = security.properties.keys() - bulk_properties()
    if names := sorted(others - _ONLY_ON_REQUEST if requested else others):
        return f"only librdkafka supports {', '.join(names)}"
    if security.mechanism == "GSSAPI" and not (requested and find_spec("gssapi")):
        return "Kerberos needs librdkafka, or kafka.publisher bulk with the package gssapi"
    return None
