"""Create a journal in a test database."""

import sqlite3
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory

from sqlalchemy import URL, Connection, Engine, inspect
from sqlalchemy.ext.asyncio import AsyncEngine

from bridge.config import load_config
from bridge.drivers.urls import journal_url, sqlalchemy_url
from bridge.errors import ConfigError
from bridge.journals.registry import open_installer

__all__ = ["create_journal", "sqlite_statements"]


def create_journal(
    database: str | URL | Engine | Connection, *, schema: str | None = None, counted: bool = False
) -> None:
    """Create `bridge_events` as `bridge init` does, unless it exists. No broker is needed.

    It connects by itself and commits, except that it uses a given engine or connection of SQLite,
    whose database may be in memory. With asyncio, call `await connection.run_sync(create_journal)`.

    Args:
        schema, counted: as for `bridge.writer.append`.

    Raises:
        BridgeError: as `bridge init` would.
    """
    if isinstance(database, Engine) and database.dialect.name == "sqlite":
        with database.begin() as connection:
            _copy_into(connection, schema, counted)
    elif isinstance(database, Connection) and database.dialect.name == "sqlite":
        _copy_into(database, schema, counted)
    elif isinstance(database, Engine | Connection):
        _install(database.engine.url, schema, counted)
    elif isinstance(database, str | URL):
        _install(sqlalchemy_url(database, "the URL of the journal"), schema, counted)
    else:
        raise ConfigError(
            f"create_journal got {type(database).__name__}, not a URL, Engine or Connection",
            "with asyncio, call `await connection.run_sync(create_journal)`"
            if isinstance(database, AsyncEngine)
            else None,
        )


def _install(url: URL, schema: str | None, counted: bool) -> None:
    if url.get_backend_name() == "sqlite":
        if url.database in (None, "", ":memory:"):
            raise ConfigError(
                "a SQLite database in memory cannot be reached by its URL",
                "pass the engine or connection to create_journal",
            )
        Path(str(url.database)).touch()  # `bridge init` creates no database
    settings = {
        "APP": "test",
        "KAFKA__BOOTSTRAP_SERVERS": "unused.invalid:9092",
        "JOURNALS__EVENTS__URL": journal_url(url),
        "JOURNALS__EVENTS__LAYOUT": "bridge",
        "JOURNALS__EVENTS__ORDERING": "counter" if counted else "auto",
        **({"JOURNALS__EVENTS__SCHEMA": schema} if schema else {}),
    }
    config = load_config(None, {f"BRIDGE_{key}": value for key, value in settings.items()})
    open_installer(config, "events").install(None)


def _copy_into(connection: Connection, schema: str | None, counted: bool) -> None:
    if not inspect(connection).has_table("bridge_events"):
        for statement in sqlite_statements(schema, counted=counted):
            connection.exec_driver_sql(statement)


def sqlite_statements(schema: str | None = None, *, counted: bool = False) -> list[str]:
    """Install into a temporary file, and return the statements that repeat it elsewhere."""
    with TemporaryDirectory() as folder:
        file = f"{folder}/journal.db"
        _install(URL.create("sqlite", database=file), schema, counted)
        with closing(sqlite3.connect(file)) as installed:
            statements = list(installed.iterdump())
    return [
        statement
        for statement in statements
        if statement.startswith(("CREATE", 'INSERT INTO "bridge_'))
    ]
