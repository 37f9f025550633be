"""Read the outbox table's columns, and name their types as the format does."""

import re
from collections.abc import Mapping
from typing import Final, NamedTuple

from bridge.config.variables import expand, referenced
from bridge.envelope.formats.debezium_columns import NOT_NULL
from bridge.errors import BridgeError, ConfigError
from bridge.ops.debezium_import.connector import Connector
from bridge.ops.debezium_import.database import EventSource
from bridge.ops.discover.database import DatabaseSurvey
from bridge.redact import redact

__all__ = ["Column", "read_columns"]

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
    for one in survey.columns_like(outbox.namespace, outbox.table):
        known = (kind for kind in types if re.fullmatch(types[kind], one.declared_type))
        found = next((kind + ("" if one.nullable else NOT_NULL) for kind in known), None)
        column = Column(one.declared_type, found, bool(one.declares_default))
        tables.setdefault((one.schema, one.table), {})[one.name] = column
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
