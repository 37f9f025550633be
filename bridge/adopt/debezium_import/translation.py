"""Assemble the configuration and its report, or refuse a connector whose records would change."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache, partial
from typing import Any, Final, NamedTuple

from bridge.adopt.config_text import app_name, commented_yaml, masked_controls, validated
from bridge.adopt.debezium_import.columns import TypeResolver, read_columns
from bridge.adopt.debezium_import.connector import Connector
from bridge.adopt.debezium_import.converters import Converters
from bridge.adopt.debezium_import.database import EventSource, locate_outbox, scheme_of
from bridge.adopt.debezium_import.options import judge_remaining
from bridge.adopt.debezium_import.records import RouterTranslation
from bridge.adopt.debezium_import.samples import recent_records
from bridge.adopt.debezium_import.topics import topics_section
from bridge.adopt.debezium_import.transforms import Transforms
from bridge.config.env_source import read_environment
from bridge.config.variables import expand, referenced
from bridge.errors import BridgeError, ConfigError
from bridge.kafka.consume.ranges import LogRecord
from bridge.redact import redact

__all__ = ["Arguments", "translate"]

_BROKER_OPTIONS: Final = (
    "producer.override.bootstrap.servers",
    "schema.history.internal.kafka.bootstrap.servers",
    "database.history.kafka.bootstrap.servers",
)
_LOCAL_BROKER: Final = "localhost:9092"
_NOT_NEEDED: Final = "Not needed"


@dataclass(frozen=True, slots=True)
class Arguments:
    """What the connector does not say: the command's options of these names, and its variables."""

    app: str | None
    bootstrap_servers: str | None
    database_url: str | None
    offline: bool
    table: str | None
    column_types: Mapping[str, str]
    accept: Sequence[str]
    environ: Mapping[str, str]

    @property
    def connects(self) -> bool:
        """The database and the topics are to be read."""
        return bool(self.bootstrap_servers) and not self.offline


class Translation(NamedTuple):
    """A configuration file that begins with a report, and the report's lines for the operator."""

    yaml: str
    notes: list[str]


def translate(connector: Connector, given: Arguments) -> Translation:
    """Return the equivalent configuration.

    Raises:
        ConfigError: it is no outbox connector of a supported database, an option is invalid, or
            consumers would get other records and `given` does not accept that.
    """
    scheme_of(connector)
    transforms = Transforms(connector)
    outbox = locate_outbox(connector, given.table, decodes_messages=bool(transforms.decoder))
    config: dict[str, Any] = {
        "app": given.app or app_name(connector.raw("name")),
        "kafka": {"bootstrap_servers": _brokers(connector, given.bootstrap_servers)},
        "journals": {"outbox": {"url": "postgresql://db/db", "layout": "debezium-outbox"}},
        "topics": topics_section(connector, transforms.router),
    }
    _validate(config)  # before its Kafka settings are used
    catalog = None
    if (given.connects or given.database_url) and not outbox.message_prefix:
        outbox, catalog = read_columns(connector, outbox, given.database_url, given.environ)
    converters = Converters(connector, cache(partial(_records, connector, config, given)))
    types = TypeResolver(connector, given.column_types, catalog)
    router = RouterTranslation(connector, transforms, outbox, types, converters)
    transforms.check(str(outbox))
    judge_remaining(connector)
    _refuse_obstacles(connector, given.accept)
    config["journals"] = {"outbox": outbox.journal_keys | {"columns": router.columns}}
    config["records"] = router.records
    if converters.schema_registry:
        config["schema_registry"] = converters.schema_registry
    _validate(config)
    report = _report(connector, outbox)
    notes = [
        masked_controls(line)
        for title, items in report.items()
        if items and title != _NOT_NEEDED
        for line in (f"{title}:", *(f"  {item}" for item in items))
    ]
    return Translation(commented_yaml(report, config), notes)


def _brokers(connector: Connector, given: str | None) -> str:
    named = [connector.get(name) for name in _BROKER_OPTIONS if not connector.from_provider(name)]
    found = given or next(filter(None, named), None)
    if found is None:
        connector.assumptions.append(f"Kafka is at {_LOCAL_BROKER}; else pass --bootstrap-servers.")
    return found or _LOCAL_BROKER


def _records(connector: Connector, config: dict[str, Any], given: Arguments) -> list[LogRecord]:
    """Return recent records of the connector, or say why there are none."""
    if not given.connects:
        return []
    login: Any = read_environment(given.environ, ()).values.get("kafka", {})
    prefix = None if connector.from_provider("topic.prefix") else connector.get("topic.prefix")
    try:
        found = recent_records(validated(config | {"kafka": login | config["kafka"]}), prefix)
    except BridgeError as error:
        connector.assumptions.append(f"The topics were not read: {redact(error.what)}")
        return []
    if not found:
        connector.assumptions.append("The topics have no recent record of the connector.")
    return found


def _refuse_obstacles(connector: Connector, accepted: Sequence[str]) -> None:
    lines = [
        f"\n  {masked_controls(f'{name}: {difference}')}"
        for name, difference in sorted(connector.obstacles.items())
        if not any(name == glob or fnmatchcase(name, glob) for glob in accepted)
    ]
    if lines:
        raise ConfigError(
            f"connector: consumers would not get the same records from bridge:{''.join(lines)}",
            "if they can cope with a difference, pass --accept NAME for it",
        )


def _validate(config: dict[str, Any]) -> None:
    def filled(section: Mapping[str, Any], value: str) -> dict[str, Any]:
        url = section["url"]
        return {**section, "url": expand(url, dict.fromkeys(referenced(url), value))}

    # "1" is valid in every part of a URL.
    config = config | {"journals": {"outbox": filled(config["journals"]["outbox"], "1")}}
    if "schema_registry" in config:
        config["schema_registry"] = filled(config["schema_registry"], "http://registry")
    try:
        validated(config)
    except ConfigError as error:
        raise ConfigError(
            f"connector: its translation is not a valid configuration: {error.what}",
            "correct the argument, or change the option in a copy of the file",
        ) from None


def _report(connector: Connector, outbox: EventSource) -> dict[str, list[str]]:
    if outbox.message_prefix:
        advice = "The journal reads the logical decoding messages that are written after `init`."
    elif outbox.is_one_table:
        log = "wal" if outbox.is_postgres else "binlog"
        advice = f"`init` adds a trigger. To read the log as Debezium does, set `ordering: {log}`."
    else:
        advice = "`init` needs a superuser, to read many tables through one slot."
    report = {
        "Accepted differences": [f"{k}: {why}" for k, why in sorted(connector.obstacles.items())],
        "Found": connector.findings,
        "Assumed; `bridge cut-over` compares the records": connector.assumptions,
        "Before `bridge init`": [*connector.todo, advice],
        _NOT_NEEDED: [", ".join(sorted(connector.not_needed))] if connector.not_needed else [],
    }
    return {title: list(dict.fromkeys(items)) for title, items in report.items()}
