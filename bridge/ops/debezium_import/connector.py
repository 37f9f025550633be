"""Read a connector's JSON, and keep track of the options that were translated."""

import json
import re
from collections.abc import Collection, Mapping
from typing import BinaryIO, Final

from bridge.documents import LimitError, parse_json, read_limited
from bridge.errors import ConfigError

__all__ = ["Connector", "read_connector"]

_PROVIDER: Final = re.compile(r"\$\{[^}]*:[^}]*\}")
_HINT: Final = "pass the response of GET /connectors/NAME, or of GET /connectors/NAME/config"


class Connector:
    """A connector's options. An option counts as translated once it has been read.

    Messages name options, but never quote a value: any of them may be a secret.

    Attributes:
        unsupported: option → what differs without it.
        assumptions: what the options do not say, for the user to check.
    """

    def __init__(self, options: Mapping[str, str]) -> None:
        self._options = options
        self._read: set[str] = set()
        self.unsupported: dict[str, str] = {}
        self.assumptions: list[str] = []

    @property
    def unread(self) -> list[str]:
        """The names of the options that nothing has read."""
        return sorted(self._options.keys() - self._read)

    def has(self, name: str) -> bool:
        """Read an option without its value."""
        self._read.add(name)
        return bool(self._options.get(name))

    def from_provider(self, name: str) -> bool:
        """Return whether a config provider supplies the value, as in ``${file:path:key}``."""
        return self.has(name) and _PROVIDER.search(self._options[name]) is not None

    def get(self, name: str, default: str = "") -> str:
        """Return an option's value. Raises `ConfigError` if a config provider supplies it."""
        if self.from_provider(name):
            raise ConfigError(
                f"connector: {name} refers to a config provider", "replace it with its value"
            )
        return self._options.get(name) or default

    def listed(self, name: str) -> list[str]:
        """Return the items of a comma-separated option."""
        return [item.strip() for item in self.get(name).split(",") if item.strip()]

    def choice(self, name: str, choices: Collection[str], default: str) -> str:
        """Return an option in lower case. Raises `ConfigError` if it is not among `choices`."""
        value = self.get(name, default).lower()
        if value not in choices:
            raise ConfigError(f"connector: {name} is invalid", f"use one of {', '.join(choices)}")
        return value

    def flag(self, name: str, *, default: bool = False) -> bool:
        """Return a boolean option."""
        return self.choice(name, ("true", "false"), str(default)) == "true"

    def reject(self, name: str, difference: str) -> None:
        """Record that an option has no equivalent."""
        self._read.add(name)
        self.unsupported[name] = difference


def read_connector(file: BinaryIO) -> Connector:
    """Parse a connector as Kafka Connect's REST API prints it: flat, or under ``config``."""
    try:
        document = parse_json(read_limited(file))
    except LimitError as e:
        raise ConfigError(f"connector: the file {e}", _HINT) from None
    except json.JSONDecodeError as e:
        where = f"line {e.lineno}, column {e.colno}"
        raise ConfigError(f"connector: the file is not JSON ({where})", _HINT) from None
    except ValueError:
        raise ConfigError("connector: the file is not JSON", _HINT) from None
    options = document.get("config", document) if isinstance(document, dict) else None
    if not isinstance(options, dict) or "connector.class" not in options:
        raise ConfigError("connector: the file has no connector.class", _HINT)
    options = {"name": document.get("name")} | options
    return Connector(
        {
            name: value.strip() if isinstance(value, str) else json.dumps(value)
            for name, value in options.items()
            if value is not None
        }
    )
