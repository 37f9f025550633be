"""Schema dumps, to check that a database was left unchanged."""

import shutil
import sqlite3
import subprocess
from contextlib import closing

from tests.services.mysql import connect_mysql
from tests.services.postgres import find_postgres_binaries

__all__ = ["schema_dump"]

_OF_MYSQL = (
    "SELECT table_name, column_name, column_type, is_nullable, column_default, collation_name,"
    " extra FROM information_schema.columns WHERE table_schema = DATABASE()"
    " ORDER BY 1, ordinal_position",
    "SELECT table_name, index_name, seq_in_index, column_name, non_unique"
    " FROM information_schema.statistics WHERE table_schema = DATABASE() ORDER BY 1, 2, 3",
    "SELECT trigger_name, action_statement FROM information_schema.triggers"
    " WHERE trigger_schema = DATABASE() ORDER BY 1",
)
_OF_SQLITE = (
    "SELECT type, name, tbl_name, sql FROM sqlite_master WHERE name != 'sqlite_sequence'"
    " ORDER BY 1, 2"
)


def schema_dump(url: str, *options: str, data: bool = False) -> str:
    """Dump a SQLite, MySQL, MariaDB or PostgreSQL schema. Except on PostgreSQL, an empty database
    gives an empty string. `options` and `data` are for pg_dump.
    """
    if url.startswith("sqlite:"):
        return _of_sqlite(url.removeprefix("sqlite:///"))
    return (
        _of_mysql(url)
        if url.startswith("mysql")
        else _of_postgres(url, *options, "--inserts" if data else "--schema-only")
    )


def _of_sqlite(path: str) -> str:
    with closing(sqlite3.connect(path)) as connection:
        return "\n".join(map(str, connection.execute(_OF_SQLITE)))


def _of_mysql(url: str) -> str:
    lines: list[str] = []
    with connect_mysql(url) as connection, connection.cursor() as cursor:
        for query in _OF_MYSQL:
            cursor.execute(query)
            lines += map(str, cursor.fetchall())
    return "\n".join(lines)


def _of_postgres(url: str, *options: str) -> str:
    """Omit the random token that newer versions print."""
    on_path, binaries = shutil.which("pg_dump"), find_postgres_binaries()
    program = on_path or (str(binaries / "pg_dump") if binaries else None)
    assert program is not None, "install the PostgreSQL client programs"
    command = [program, *options, "--dbname", url]
    text = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    return "\n".join(line for line in text.splitlines() if "restrict " not in line)
