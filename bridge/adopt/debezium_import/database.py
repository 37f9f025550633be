"""Translate the options that locate the events: a table, many tables, or logical messages."""

import re
from typing import Final, NamedTuple
from urllib.parse import quote

from bridge.adopt.debezium_import.connector import Connector
from bridge.errors import ConfigError

__all__ = ["EventSource", "locate_outbox", "scheme_of"]

_SCHEMES: Final = {
    "PostgresConnector": "postgresql",
    "MySqlConnector": "mysql",
    "MariaDbConnector": "mariadb",
}
_TABLE: Final = re.compile(r"([^.]+)\.([^.]+)")
_NAME: Final = r"((?:[\w-]|\.[*+])+)"
_PATTERN: Final = re.compile(rf"\^?{_NAME}(?:\\?\.|\[\.\]){_NAME}\$?")
_LIBPQ_TLS: Final = ("sslmode", "sslrootcert", "sslcert", "sslkey")
_PREFIXES: Final = "message.prefix.include.list"
_WITHOUT_SNAPSHOT: Final = ("never", "no_data", "schema_only", "recovery", "schema_only_recovery")


class EventSource(NamedTuple):
    """The location of the events.

    Attributes:
        url: with ``${VARIABLE}`` for secrets.
        namespace: the schema on PostgreSQL; the database on MySQL and MariaDB.
        table: like `namespace`, it may have ``*`` for any characters.
        message_prefix: the events are logical decoding messages, and the names are empty.
        backfill: the connector has published the rows that were older than itself.
        lacks_tls: the connector requires TLS, but `url` does not.
    """

    url: str
    namespace: str
    table: str
    message_prefix: str | None = None
    backfill: bool = True
    lacks_tls: bool = False

    def __str__(self) -> str:
        """Return the end of the name of the topic from which the router takes the events."""
        return "message" if self.message_prefix else f"{self.namespace}.{self.table}"

    @property
    def is_postgres(self) -> bool:
        """The database is PostgreSQL."""
        return self.url.startswith("postgresql")

    @property
    def is_one_table(self) -> bool:
        """The events are neither messages nor in many tables, so a trigger can copy them."""
        return not self.message_prefix and "*" not in str(self)

    @property
    def journal_keys(self) -> dict[str, str]:
        """The keys of the journal's section."""
        keys = {"url": self.url} | ({} if self.is_one_table else {"ordering": "wal"})
        if self.message_prefix:
            return keys | {"layout": "custom", "message_prefix": self.message_prefix}
        schema = {"schema": self.namespace} if self.is_postgres else {}
        start = {} if self.backfill else {"start": "now"}
        return keys | {"layout": "debezium-outbox", **schema, "table": self.table, **start}


def scheme_of(connector: Connector) -> str:
    """Return the scheme of the database's URL. Raises `ConfigError` for another connector."""
    scheme = _SCHEMES.get(connector.get("connector.class").rpartition(".")[2])
    if scheme is None:
        raise ConfigError(
            "connector: connector.class is not supported",
            f"import one of Debezium's {', '.join(_SCHEMES)}",
        )
    return scheme


def locate_outbox(
    connector: Connector, given: str | None, *, decodes_messages: bool
) -> EventSource:
    """Return the table that `given` names, or else what the connector captures."""
    scheme = scheme_of(connector)
    prefix = _message_prefix(connector) if decodes_messages and not given else None
    namespace, table = ("", "") if prefix else _table(connector, given, scheme)
    if decodes_messages and given:
        connector.ignore(_PREFIXES)
        connector.todo.append("Import the logical decoding messages too, without --table.")
    if not connector.has(_tables(connector)[0]) and not connector.unread("table.exclude.list"):
        connector.todo.append("Exclude bridge's tables from the connector, which fails on them.")
    user = _part(connector, "database.user", "DB_USER")
    if connector.has("database.password"):
        user += f":{connector.variable('database.password', 'DB_PASSWORD')}"
    host = _part(connector, "database.hostname", "DB_HOST", safe="[]:,")
    if connector.has("database.port"):
        host += f":{_part(connector, 'database.port', 'DB_PORT')}"
    lacks_tls = False
    if scheme == "postgresql":
        path = _part(connector, "database.dbname", "DB_NAME") + _libpq_query(connector)
    else:
        path = quote(namespace, safe="")
        mode = connector.raw("database.ssl.mode").lower()
        if lacks_tls := mode not in ("", "disabled", "disable", "preferred"):
            connector.todo.append("For TLS, add ssl_ca, ssl_cert and ssl_key (PEM) to the url.")
    backfill = connector.raw("snapshot.mode").lower() not in _WITHOUT_SNAPSHOT
    url = f"{scheme}://{user}@{host}/{path}"
    return EventSource(url, namespace, table, prefix, backfill, lacks_tls)


def _tables(connector: Connector) -> tuple[str, list[str]]:
    """Return the option that lists tables, and its patterns without Debezium's own tables."""
    option = connector.first("table.include.list", "table.whitelist")
    signals = connector.raw("signal.data.collection")
    beats = connector.has("heartbeat.action.query")
    return option, [
        pattern
        for pattern in connector.listed(option)
        if pattern.replace("\\", "") != signals
        and not (beats and "heartbeat" in pattern.rpartition(".")[2].lower())
    ]


def _message_prefix(connector: Connector) -> str:
    prefixes = connector.listed(_PREFIXES)
    if len(prefixes) != 1 or not re.fullmatch(r"[\w.-]+", prefixes[0]):
        raise ConfigError(
            f"connector: it reads logical decoding messages, and {_PREFIXES} is not one prefix",
            "set it to the application's prefix in a copy of the file; a journal reads one",
        )
    option, patterns = _tables(connector)
    if patterns:
        connector.reject(option, "only the messages are relayed; import a table with --table")
    return prefixes[0]


def _table(connector: Connector, given: str | None, scheme: str) -> tuple[str, str]:
    option, patterns = _tables(connector)
    found = _PATTERN.fullmatch(patterns[0]) if len(patterns) == 1 else None
    only = tuple(re.sub(r"\.[*+]", "*", name) for name in found.groups()) if found else ()
    hint = "name the outbox table with --table SCHEMA.TABLE (on MySQL, DATABASE.TABLE)"
    if given:
        if not (found := _TABLE.fullmatch(given)):
            raise ConfigError("--table is invalid", hint)
        if found.groups() != only:
            connector.todo.append(f"Import any other table too: only {given} is relayed.")
        return found[1], found[2]
    if only and only[1] != "*" and (scheme == "postgresql" or "*" not in "".join(only)):
        filters = ("schema.*list", "table.exclude.list")
        for other in connector.unread(*filters) if "*" in "".join(only) else ():
            connector.reject(other, f"bridge relays every table that matches {option}")
        return only[0], only[1]
    if not patterns and connector.has(_PREFIXES):
        raise ConfigError(
            "connector: it reads logical decoding messages, but does not pass them to the router",
            "bridge reproduces only those that DecodeLogicalDecodingMessageContent has decoded",
        )
    what = f"names {len(patterns)} tables" if len(patterns) > 1 else "is not one table's name"
    raise ConfigError(
        f"connector: {connector.named(option)} {what if patterns else 'is missing'}",
        f"{hint}; the events of other tables are then not relayed",
    )


def _libpq_query(connector: Connector) -> str:
    pairs = [
        f"{key}={_part(connector, f'database.{key}', f'DB_{key.upper()}', safe='/')}"
        for key in _LIBPQ_TLS
        if connector.has(f"database.{key}")
    ]
    if connector.has(option := "database.sslpassword"):
        pairs.append(f"sslpassword={connector.variable(option, 'DB_SSL_PASSWORD')}")
    return f"?{'&'.join(pairs)}" if pairs else ""


def _part(connector: Connector, option: str, variable: str, safe: str = "") -> str:
    """Return an option as part of a URL, or a variable if a config provider supplies it."""
    if not connector.has(option):
        what = f"connector: {connector.named(option)} is missing"
        raise ConfigError(what, "pass the whole configuration")
    if connector.from_provider(option):
        return connector.variable(option, variable)
    return quote(connector.get(option), safe=safe, errors="replace")
