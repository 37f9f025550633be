"""Decide the type of each column that the router publishes."""

import re
from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from bridge.adopt.debezium_import.connector import Connector
from bridge.adopt.debezium_import.database import EventSource
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.config.variables import expand, referenced
from bridge.errors import BridgeError, ConfigError
from bridge.records.formats.debezium_columns import NOT_NULL
from bridge.redact import redact

__all__ = ["Column", "TypeResolver", "read_columns"]


_POSTGRES: Final = {
    # Debezium keeps the padding of a shorter value. These lengths are those of ULIDs and UUIDs.
    "text": r"(ci)?text|enum|character varying(\(\d+\))?|character\((1|26|32|36)\)",
    "json": "jsonb?",
    "timestamp": r"timestamp(\([4-6]\))? without time zone",
    "timestamp(3)": r"timestamp\([0-3]\) without time zone",
    "timestamptz": r"timestamp(\(6\))? with time zone",
    **{f"timestamptz({n})": rf"timestamp\({n}\) with time zone" for n in (0, 3)},
    **{name: name for name in ("uuid", "bytea", "smallint", "integer", "bigint", "boolean")},
}
_MYSQL: Final = {
    "text": r"(tiny|medium|long)?text|(var)?char\(\d+\)|enum\(.*",
    "mysql-json": "json",
    "uuid": "uuid",
    "binary(16)": r"binary\(16\)",
    "bytea": r"(tiny|medium|long)?blob|varbinary\(\d+\)",
    "tinyint": r"tinyint(\(\d+\))?",
    "smallint": r"tinyint(\(\d+\))? unsigned|smallint(\(\d+\))?",
    "integer": r"(smallint|mediumint)(\(\d+\))? unsigned|(medium)?int(\(\d+\))?",
    "bigint": r"int(\(\d+\))? unsigned|bigint(\(\d+\))?( unsigned)?",
    "boolean": r"bit\(1\)",
    "timestamp": r"datetime\([4-6]\)",
    "timestamp(3)": r"datetime(\([0-3]\))?",
    "timestamptz": r"timestamp\(6\)",
    "timestamptz(3)": r"timestamp\(3\)",
    "timestamptz(0)": "timestamp",
}
_PASSWORDS: Final = {"DB_PASSWORD": "database.password", "DB_SSL_PASSWORD": "database.sslpassword"}


class Column(NamedTuple):
    """A column.

    Attributes:
        declared: its type as the database prints it.
        type: as in ``records.debezium.column_types``; None if the format has no such type.
    """

    declared: str
    type: str | None
    has_default: bool


def _tables(url: str, outbox: EventSource) -> dict[tuple[str, str], dict[str, Column]]:
    """Return the columns of each table that matches; in any case, as in Debezium."""
    dialect, types = ("postgresql", _POSTGRES) if outbox.is_postgres else ("mysql", _MYSQL)
    survey = DatabaseSurvey(url)
    if survey.dialect != dialect:
        raise ConfigError("it is another kind of database than the connector's")
    tables: dict[tuple[str, str], dict[str, Column]] = {}
    for facts in survey.columns_like(outbox.namespace, outbox.table):
        known = (kind for kind in types if re.fullmatch(types[kind], facts.declared_type))
        found = next((kind + ("" if facts.nullable else NOT_NULL) for kind in known), None)
        column = Column(facts.declared_type, found, bool(facts.declares_default))
        tables.setdefault((facts.schema, facts.table), {})[facts.name] = column
    return tables


def read_columns(
    connector: Connector, outbox: EventSource, url: str | None, environ: Mapping[str, str]
) -> tuple[EventSource, dict[str, Column] | None]:
    """Return the outbox as the database spells it, and its columns; None if they cannot be read.

    Args:
        url: replaces the connector's. Raises `BridgeError` if that database cannot be read.
    """
    try:
        tables = _tables(url or _own_url(connector, outbox, environ), outbox)
        if not tables:
            raise ConfigError(f"it has no table {outbox} that this user can see")
    except BridgeError as error:
        if url:
            what = error.what.removeprefix("DATABASE_URL ")
            raise type(error)(f"--database-url: {what}", error.hint, code=error.code) from None
        why = redact(error.what)
        connector.assumptions.append(f"The database was not read; try --database-url: {why}")
        return outbox, None
    wanted = (outbox.namespace, outbox.table)
    name = wanted if wanted in tables else next(iter(tables))
    connector.findings.append(f"The column types are those of {'.'.join(name)}.")
    if outbox.is_one_table:
        outbox = outbox._replace(namespace=name[0], table=name[1])
    return outbox, tables[name]


def _own_url(connector: Connector, outbox: EventSource, environ: Mapping[str, str]) -> str:
    if outbox.lacks_tls:
        raise ConfigError("the connector's TLS settings are not translated")
    written = {
        variable: connector.raw(option)
        for variable, option in _PASSWORDS.items()
        if not connector.from_provider(option)
    }
    values = written | dict(environ)
    if unset := [name for name in referenced(outbox.url) if name not in values]:
        raise ConfigError(f"environment variable {', '.join(unset)} is not set")
    return expand(outbox.url, values, is_url=True)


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
        if given and given not in spellings | {
            spelling.removeprefix("mysql-") for spelling in spellings
        }:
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
