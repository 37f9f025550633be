"""Translate the options for topic routing and topic creation."""

import re
from typing import Any, Final

from pydantic import ValidationError

from bridge.adopt.debezium_import.connector import Connector
from bridge.config import Topics
from bridge.config.validation_errors import explain
from bridge.errors import ConfigError
from bridge.redact import is_secret_name

__all__ = ["topics_section"]

_CREATION: Final = "topic.creation.default."
_COUNTS: Final = {"partitions": "partitions", "replication.factor": "replication_factor"}
_WHOLE_VALUE: Final = re.compile(r"\^?\((?:\?<(\w+)>)?\.[*+]\)\$?")
_USE_MAP: Final = "list the topic of each aggregate type in topics.map"


def topics_section(connector: Connector, router: str) -> dict[str, Any]:
    """Return the section `topics`. `router` is the prefix of the outbox router's options."""
    section = _routing(connector, router)
    connector.ignore(f"{_CREATION}include", f"{_CREATION}exclude")  # as Kafka Connect does
    for option in connector.unread(f"{_CREATION}*"):
        if not is_secret_name(option):
            setting, value = option.removeprefix(_CREATION), connector.get(option)
            if setting in _COUNTS:
                count = int(value) if re.fullmatch(r"-?[0-9]{1,9}", value) else value
                keys: dict[str, Any] = {_COUNTS[setting]: count}
            else:
                keys = {"config": section.get("config", {}) | {setting: value}}
            if problem := _problem(keys):
                connector.reject(option, problem)
            else:
                section |= keys
    if "partitions" not in section:
        connector.assumptions.append(
            f"New topics get {Topics().partitions} partitions (topics.partitions), not the "
            "broker's num.partitions."
        )
    return section


def _routing(connector: Connector, router: str) -> dict[str, Any]:
    regex, replacement = f"{router}route.topic.regex", f"{router}route.topic.replacement"
    name = connector.get(replacement, "outbox.event.${routedByValue}")
    whole = _WHOLE_VALUE.fullmatch(connector.get(regex, "(?<routedByValue>.*)"))
    if whole is None:
        connector.reject(regex, f"bridge has no regular expressions for topics; {_USE_MAP}")
        return {}
    for reference in (f"${{{whole[1]}}}", "$1", "$0"):
        name = name.replace(reference, "{tag}")
    if "${" in name:
        what = f"connector: {connector.named(replacement)} refers to a variable"
        raise ConfigError(what, "replace it with its value")
    keys = {"name": name} if "{tag}" in name else {"all": name, "exclude": ["*"]}
    if problem := _problem(keys):
        connector.reject(replacement, f"{problem}; {_USE_MAP}")
        return {}
    return dict(keys)


def _problem(keys: object) -> str | None:
    try:
        Topics.model_validate(keys)
    except ValidationError as error:
        return f"topics.{explain(error, {})[0]}"
    return None
