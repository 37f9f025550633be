"""Translate the options that locate the outbox table."""

import re
from typing import Final, NamedTuple
from urllib.parse import quote

from bridge.errors import ConfigError
from bridge.ops.debezium_import.connector import Connector

__all__ = ["OutboxTable", "outbox_table"]

_SCHEMES: Final = {
    "PostgresConnector": "postgresql",
    "MySqlConnector": "mysql",
    "MariaDbConnector": "mariadb",
}
_TABLE: Final = re.compile(r"([^.]+)\.([^.]+)")
_LITERAL_PATTERN: Final = re.compile(r"\^?([\w-]+)\\?\.([\w-]+)\$?")
_LIBPQ_TLS: Final = ("sslmode", "sslrootcert", "sslcert", "sslkey")
_MYSQL_TLS: Final = ("database.ssl.mode", "database.ssl.truststore", "database.ssl.keystore")


class OutboxTable(NamedTuple):
    """The location of the outbox table.

    Attributes:
        url: with ``${VARIABLE}`` for secrets.
        namespace: the schema on PostgreSQL; the database on MySQL and MariaDB.
    """

    url: str
    namespace: str
    table: str

    @property
    def journal_keys(self) -> dict[str, str]:
        """The keys of the journal's section."""
        schema = {"schema": self.namespace} if self.url.startswith("postgresql") else {}
        return {"url": self.url, "layout": "debezium-outbox", **schema, "table": self.table}


def outbox_table(connector: Connector, given: str | None) -> OutboxTable:
    """Return the table that `given` names, or else the only one that the connector captures."""
    scheme = _SCHEMES.get(connector.get("connector.class").rpartition(".")[2])
    if scheme is None:
        raise ConfigError(
            "connector: connector.class is not supported",
            f"import one of Debezium's {', '.join(_SCHEMES)}",
        )
    namespace, table = _table(connector, given)
    user = _part(connector, "database.user", "DB_USER")
    if connector.has("database.password"):
        user += f":{_variable(connector, 'database.password', 'DB_PASSWORD')}"
    host = _part(connector, "database.hostname", "DB_HOST", safe="[]:,")
    if connector.has("database.port"):
        host += f":{_part(connector, 'database.port', 'DB_PORT')}"
    if scheme == "postgresql":
        path = _part(connector, "database.dbname", "DB_NAME") + _libpq_query(connector)
    else:
        path = quote(namespace, safe="")
        for name in filter(connector.has, _MYSQL_TLS):
            connector.reject(name, "add ssl_ca, ssl_cert and ssl_key, as PEM files, to the url")
    return OutboxTable(f"{scheme}://{user}@{host}/{path}", namespace, table)


def _table(connector: Connector, given: str | None) -> tuple[str, str]:
    hint = "name the outbox table with --table SCHEMA.TABLE (on MySQL, DATABASE.TABLE)"
    option = "table.include.list"
    patterns = connector.listed(option)
    only = _LITERAL_PATTERN.fullmatch(patterns[0]) if len(patterns) == 1 else None
    found = _TABLE.fullmatch(given) if given else only
    if found is None:
        what = "--table is invalid" if given else f"connector: {option} is not one table's name"
        raise ConfigError(what, hint)
    if only is None or only.groups() != found.groups():
        connector.reject(option, f"only {found[1]}.{found[2]} is relayed")
    return found[1], found[2]


def _libpq_query(connector: Connector) -> str:
    pairs = [
        f"{key}={_part(connector, f'database.{key}', f'DB_{key.upper()}', safe='/')}"
        for key in _LIBPQ_TLS
        if connector.has(f"database.{key}")
    ]
    if connector.has(option := "database.sslpassword"):
        pairs.append(f"sslpassword={_variable(connector, option, 'DB_SSL_PASSWORD')}")
    return f"?{'&'.join(pairs)}" if pairs else ""


def _part(connector: Connector, option: str, variable: str, safe: str = "") -> str:
    """Return an option as part of a URL, or a variable if a config provider supplies it."""
    if not connector.has(option):
        raise ConfigError(f"connector: {option} is missing", "pass the whole configuration")
    if connector.from_provider(option):
        return _variable(connector, option, variable)
    return quote(connector.get(option), safe=safe, errors="replace")


def _variable(connector: Connector, option: str, variable: str) -> str:
    connector.assumptions.append(f"The environment variable {variable} holds {option}.")
    return f"${{{variable}}}"
