"""Assemble the configuration, and a report of what was left out or assumed."""

from collections.abc import Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Any, Final

from bridge.config.variables import expand, referenced
from bridge.errors import ConfigError
from bridge.ops.config_text import app_name, commented_yaml, masked_controls, validated
from bridge.ops.debezium_import.connector import Connector
from bridge.ops.debezium_import.database import outbox_table
from bridge.ops.debezium_import.records import RouterTranslation, router_prefix
from bridge.ops.debezium_import.topics import topics_section

__all__ = ["Translation", "translate"]

_NOT_NEEDED: Final = (
    "database.include.list",
    "database.server.id",
    "database.server.name",
    "errors.log.*",
    "errors.max.retries",
    "errors.retry.*",
    "exactly.once.support",
    "extended.headers.enabled",
    "heartbeat.*",
    "include.schema.changes",
    "max.batch.size",
    "max.queue.*",
    "offset.*",
    "plugin.name",
    "poll.interval.ms",
    "publication.*",
    "schema.history.internal*",
    "schema.include.list",
    "slot.*",
    "statistics.metrics.enabled",
    "status.update.interval.ms",
    "tasks.max",
    "tombstones.on.delete",
    "topic.creation.enable",
    "topic.prefix",
)
"""Options that run the connector, and do not change the records of events."""

_DIFFERENCES: Final = {
    "errors.tolerance": "events that cannot be published are parked, never skipped",
    "producer.override.*": "set librdkafka's counterpart in kafka.properties",
    "snapshot.mode": "rows that are in the table are published, unless the journal has start: now",
    "topic.creation.*": "all new topics get the same settings",
    "transforms.*.table.field.event.schema.version": "the envelope's schema has no version",
    "transforms.*.table.field.additional.missing": "every listed column must exist",
    "transforms.*.table.op.invalid.behavior": "updates of outbox rows are ignored",
}
_BROKER_OPTIONS: Final = (
    "producer.override.bootstrap.servers",
    "schema.history.internal.kafka.bootstrap.servers",
)
_LOCAL_BROKER: Final = "localhost:9092"


@dataclass(frozen=True, slots=True)
class Translation:
    """A translated connector.

    Attributes:
        yaml: a configuration file that begins with the report, as comments.
        unsupported: the names of the options that have no equivalent.
        assumptions: how many assumptions the report lists.
    """

    yaml: str
    unsupported: list[str]
    assumptions: int


def translate(
    connector: Connector,
    *,
    app: str | None,
    bootstrap_servers: str | None,
    table: str | None,
    column_types: Mapping[str, str],
) -> Translation:
    """Return the equivalent configuration. The arguments add what the connector does not say.

    Raises:
        ConfigError: it is no outbox connector of a supported database, or an option is invalid.
    """
    outbox = outbox_table(connector, table)
    router = router_prefix(connector)
    records = RouterTranslation(connector, router, outbox, column_types)
    config = {
        "app": app or app_name(connector.get("name")),
        "kafka": {"bootstrap_servers": _brokers(connector, bootstrap_servers)},
        "journals": {"outbox": outbox.journal_keys | {"columns": records.columns}},
        "topics": topics_section(connector, router),
        "records": records.records,
    } | ({"schema_registry": records.schema_registry} if records.schema_registry else {})
    _validate(config, outbox.url)
    if connector.get("snapshot.mode", "initial").lower() != "initial":
        connector.reject("snapshot.mode", _DIFFERENCES["snapshot.mode"])
    for option in connector.unread:
        if not any(fnmatchcase(option, glob) for glob in _NOT_NEEDED):
            known = (text for glob, text in _DIFFERENCES.items() if fnmatchcase(option, glob))
            connector.reject(option, next(known, ""))
    names = [masked_controls(option) for option in sorted(connector.unsupported)]
    return Translation(
        commented_yaml(_report(connector), config), names, len(connector.assumptions)
    )


def _brokers(connector: Connector, given: str | None) -> str:
    named = [connector.get(name) for name in _BROKER_OPTIONS if not connector.from_provider(name)]
    found = given or next(filter(None, named), None)
    if found is None:
        connector.assumptions.append(f"Kafka is at {_LOCAL_BROKER}; else pass --bootstrap-servers.")
    return found or _LOCAL_BROKER


def _validate(config: dict[str, Any], url: str) -> None:
    # "1" is valid in every part of a URL.
    expanded = expand(url, dict.fromkeys(referenced(url), "1"))
    journal = config["journals"]["outbox"] | {"url": expanded}
    try:
        validated(config | {"journals": {"outbox": journal}})
    except ConfigError as error:
        raise ConfigError(
            f"connector: its translation is not a valid configuration: {error.what}",
            "correct the argument, or change the option in a copy of the file",
        ) from None


def _report(connector: Connector) -> dict[str, list[str]]:
    unsupported = sorted(connector.unsupported.items())
    return {
        "No equivalent": [f"{name}: {why}" if why else name for name, why in unsupported],
        "Assumed; check before the cut-over": connector.assumptions,
        "Not needed": [", ".join(connector.unread)] if connector.unread else [],
    }
