"""Dump a stage's database with the server's own tools, and restore it without its log."""

import shutil
import subprocess

from sqlalchemy import make_url

from tests.services.postgres import find_postgres_binaries

_DROP_SLOTS = (
    "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots "
    "WHERE database = current_database() AND NOT temporary"
)


def dump(stage) -> bytes:
    """Return the schema and the rows, with those of bridge's objects."""
    if stage.is_postgres:
        return _run(_postgres_tool("pg_dump"), "--dbname", stage.url)
    return _run("mariadb-dump", *_login(stage), "--routines", "--hex-blob")


def lose_log(stage) -> None:
    """Drop the replication slots, or the binary log."""
    if stage.is_postgres:
        stage.sql(_DROP_SLOTS)
        return
    [(version,)] = stage.sql("SELECT version()")
    stage.sql("RESET MASTER" if "MariaDB" in version else "RESET BINARY LOGS AND GTIDS")


def restore(stage, dumped: bytes) -> None:
    """Replace everything in the database by a dump. The log does not survive that."""
    if stage.is_postgres:
        lose_log(stage)
        names = stage.sql("SELECT 'PUBLICATION ' || pubname FROM pg_publication")
        names += stage.sql(
            "SELECT 'SCHEMA ' || nspname || ' CASCADE' FROM pg_namespace "
            "WHERE nspname ~ '^(public$|bridge)'"
        )
        stage.sql(*(f"DROP {name}" for (name,) in names), "CREATE SCHEMA public")
        _run(_postgres_tool("psql"), "-v", "ON_ERROR_STOP=1", "--dbname", stage.url, text=dumped)
        return
    name = make_url(stage.url).database
    stage.sql(f"DROP DATABASE {name}", f"CREATE DATABASE {name}")
    _run("mariadb", *_login(stage), text=dumped)
    lose_log(stage)


def _postgres_tool(name):
    return shutil.which(name) or str(find_postgres_binaries() / name)


def _login(stage):
    url = make_url(stage.url)
    user = f"--user={url.username}", f"--password={url.password or ''}"
    return "--no-defaults", f"--host={url.host}", f"--port={url.port}", *user, url.database


def _run(*command, text=None):
    done = subprocess.run(command, input=text, capture_output=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout
