"""A connector's options, and what their translation has found."""

import re
from collections.abc import Collection, Mapping
from fnmatch import fnmatchcase
from typing import BinaryIO, Final

from bridge.adopt.debezium_import.files import read_options
from bridge.adopt.debezium_import.server import SERVER_CLASS_OPTION, server_options
from bridge.errors import ConfigError

__all__ = ["Connector", "read_connector"]

_PROVIDER: Final = re.compile(r"\$\{[^}]*:[^}]*\}")
_REFERENCE: Final = re.compile(r"\$\{[^}]*\}")


class Connector:
    """A connector's options. An option counts as translated once it has been read.

    Messages name options, but never quote a value: any of them may be a secret.

    Args:
        names: option → its name in the file, where that differs.

    Attributes:
        obstacles: an option's name in the file, or ``column:NAME`` → how the records would differ.
        assumptions: what the options do not say, for the user to check.
        findings: what the database and the topics have shown.
        todo: what the user has yet to set up.
        not_needed: the names of the options that do not change records.
    """

    def __init__(self, options: Mapping[str, str], names: Mapping[str, str]) -> None:
        self._options, self._names = options, names
        self._read: set[str] = set()
        self.obstacles: dict[str, str] = {}
        self.assumptions: list[str] = []
        self.findings: list[str] = []
        self.todo: list[str] = []
        self.not_needed: set[str] = set()

    def unread(self, *globs: str) -> list[str]:
        """Return the options that match a glob, and that nothing has read."""
        unread = sorted(self._options.keys() - self._read)
        return [name for name in unread if any(fnmatchcase(name, glob) for glob in globs)]

    def named(self, name: str) -> str:
        """Return an option's name in the file."""
        return self._names.get(name, name)

    def has(self, name: str) -> bool:
        """Read an option without its value."""
        self._read.add(name)
        return bool(self._options.get(name))

    def first(self, *names: str) -> str:
        """Return the first of an option's names, current and former, that is set."""
        return [*filter(self.has, names), names[0]][0]

    def from_provider(self, name: str) -> bool:
        """Return whether the value is supplied later, as in ``${file:path:key}`` or ``${NAME}``."""
        return self.has(name) and _REFERENCE.search(self._options[name]) is not None

    def raw(self, name: str) -> str:
        """Return an option's value as it is written."""
        return self._options[name] if self.has(name) else ""

    def get(self, name: str, default: str = "") -> str:
        """Return an option's value. Raises `ConfigError` if a config provider supplies it."""
        value = self.raw(name)
        # In a replacement, ${NAME} is a group of the regular expression.
        if (_PROVIDER if name.endswith(".replacement") else _REFERENCE).search(value):
            raise ConfigError(
                f"connector: {self.named(name)} refers to a config provider or a variable",
                "replace it with its value",
            )
        return value or default

    def variable(self, name: str, variable: str) -> str:
        """Return the reference to a variable that stands for an option's value."""
        self.todo.append(f"Set the environment variable {variable} to {self.named(name)}.")
        return f"${{{variable}}}"

    def listed(self, name: str) -> list[str]:
        """Return the items of a comma-separated option."""
        return [item.strip() for item in self.get(name).split(",") if item.strip()]

    def choice(self, name: str, choices: Collection[str], default: str) -> str:
        """Return an option in lower case. Raises `ConfigError` if it is not among `choices`."""
        value = self.get(name, default).lower()
        if value not in choices:
            what = f"connector: {self.named(name)} is invalid"
            raise ConfigError(what, f"use one of {', '.join(choices)}")
        return value

    def flag(self, name: str, *, default: bool = False) -> bool:
        """Return a boolean option."""
        return self.choice(name, ("true", "false"), str(default)) == "true"

    def reject(self, name: str, difference: str) -> None:
        """Record that consumers would get other records because of an option."""
        self._read.add(name)
        self.obstacles[self.named(name)] = difference

    def reject_unless(self, name: str, usual: Collection[str], difference: str) -> None:
        """Reject an option that is set to a value whose last part, in lower case, is unusual."""
        if self.has(name) and self.get(name).rpartition(".")[2].lower() not in usual:
            self.reject(name, difference)

    def ignore(self, *globs: str) -> list[str]:
        """Record that the unread options which match do not change records, and return them."""
        found = self.unread(*globs)
        self._read.update(found)
        self.not_needed.update(map(self.named, found))
        return found


def read_connector(file: BinaryIO, name: str | None = None) -> Connector:
    """Read a connector of Kafka Connect, Strimzi or Debezium Server; `name` chooses among many."""
    options = read_options(file, name)
    if SERVER_CLASS_OPTION in options:
        return Connector(*server_options(options))
    return Connector(options, {})
