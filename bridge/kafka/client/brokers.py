"""The handle through which the rest of bridge reaches a Kafka cluster."""

from dataclasses import dataclass
from functools import cache

from bridge.config import Config
from bridge.config.security import SecurityWarning
from bridge.kafka.admin.topics import KafkaTopics
from bridge.kafka.client.settings import KafkaSettings
from bridge.kafka.factory import kafka_settings, kafka_topics
from bridge.kafka.produce.transactional import TransactionalPublisher
from bridge.logs import get_logger

__all__ = ["Brokers", "brokers_of"]

_log = get_logger("bridge.kafka")


@dataclass(frozen=True, slots=True)
class Brokers:
    """A cluster's connection settings and topic administration. The demo supplies its own.

    Attributes:
        check_crcs: whether consumers verify record checksums.
        publisher: the class of the publisher; None for the configured one.
    """

    settings: KafkaSettings
    topics: KafkaTopics
    check_crcs: bool = True
    publisher: type[TransactionalPublisher] | None = None


def brokers_of(config: Config) -> Brokers:
    """Return the configured brokers, and log weak security settings once per process."""
    settings = kafka_settings(config)
    for warning in settings.security.warnings():
        _warn_once(warning)
    return Brokers(settings, kafka_topics(config))


@cache
def _warn_once(warning: SecurityWarning) -> None:
    _log.warning("kafka_insecure", why=warning.what, hint=warning.hint)
