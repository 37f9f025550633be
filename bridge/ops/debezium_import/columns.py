"""Decide the type of each column that the router publishes."""

from collections.abc import Mapping, Sequence

from bridge.envelope.formats.debezium_columns import NOT_NULL
from bridge.errors import ConfigError
from bridge.ops.debezium_import.catalog import Column
from bridge.ops.debezium_import.connector import Connector

__all__ = ["TypeResolver"]


class TypeResolver:
    """Takes types from the database, else from the user, else assumes them.

    Args:
        given: column → type, from ``--column``.
        catalog: the table's columns, if they were read.
    """

    def __init__(
        self, connector: Connector, given: Mapping[str, str], catalog: Mapping[str, Column] | None
    ) -> None:
        self._connector, self._given, self._catalog = connector, given, catalog
        self._assumed: dict[str, str] = {}

    def lacks(self, name: str) -> bool:
        """Return whether the table is known to have no such column."""
        return self._catalog is not None and name not in self._catalog

    def knows(self, name: str) -> bool:
        """Return whether a column's type need not be assumed."""
        return name in self._given or name in (self._catalog or {})

    def reject(self, name: str, difference: str) -> None:
        """Record that consumers would get other records because of a column."""
        self._connector.reject(f"column:{name}", difference)

    def of(self, name: str, usual: str, allowed: Sequence[str]) -> str:
        """Return a column's type; `usual` if it is unknown, or rejected as not `allowed`."""
        given, column = self._given.get(name), (self._catalog or {}).get(name)
        if column is None:
            return given or self._assumed.setdefault(name, usual)
        found = column.type or ""
        if found.startswith("tinyint"):
            # It is smallint in older versions, and boolean if the log had the word BOOLEAN.
            if (other := (given or "").removesuffix(NOT_NULL)) in ("smallint", "boolean"):
                found = found.replace("tinyint", other)
            elif not given:
                self._assumed[name] = f"{found} for Debezium, not smallint or boolean"
        if found.removesuffix(NOT_NULL) not in allowed:
            self.reject(name, f"bridge cannot write its type {column.declared} as Debezium does")
            return usual
        spellings = {found, found.removesuffix(NOT_NULL)}
        if given and given not in spellings | {one.removeprefix("mysql-") for one in spellings}:
            what = f"--column says that {name} is {given}, but in the database it is {found}"
            raise ConfigError(what, "leave that argument out")
        if column.has_default and not found.endswith(NOT_NULL):
            what = f"Column {name} is never set to NULL, for which Debezium publishes the default."
            self._connector.assumptions.append(what)
        return found

    def check_schema(self, name: str) -> None:
        """Reject a column whose schema is published, unless the format writes the same."""
        column = (self._catalog or {}).get(name)
        if column and column.has_default:
            self.reject(name, "Debezium's schema has its default, and bridge's does not")
        elif column and column.declared.startswith("enum"):
            self.reject(name, "Debezium's schema lists the enum's values, and bridge's does not")

    def report(self, published: set[str]) -> None:
        """List the assumptions. Raises `ConfigError` if the user has named another column."""
        if unused := sorted(self._given.keys() - published):
            raise ConfigError(
                f"--column names {', '.join(unused)}, which the router does not publish",
                f"choose from {', '.join(sorted(published))}",
            )
        self._connector.assumptions += [
            f"Column {column} is {assumed}; else pass --column '{column}=TYPE'."
            for column, assumed in self._assumed.items()
            if not self.lacks(column)
        ]
