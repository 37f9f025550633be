"""The settings that bridge's statements depend on, for every connection to a journal's database.

A server, a database, a role or MySQL's `init_connect` can change the default of each. The drivers
do not protect against that: PyMySQL, for one, skips `SET autocommit` if the server's greeting
claims that it is on already, which it does even with ``autocommit = 0``.
"""

from collections.abc import Mapping
from typing import Final

__all__ = [
    "END_IF_FROZEN",
    "FROZEN_S",
    "LENIENT_MODE",
    "POSTGRES_DEFAULTS",
    "STAY_OPEN",
    "TEXT_FORMS",
    "UNTIL_FROZEN",
    "local_settings",
    "mysql_settings",
    "postgres_settings",
]

LENIENT_MODE: Final = "SET SESSION sql_mode = 'NO_ENGINE_SUBSTITUTION'"
"""A strict mode makes an odd value, such as a zero date, fail a statement that copies it. Other
modes change the syntax. A trigger keeps the mode that it was created in."""

STAY_OPEN: Final = "SET SESSION wait_timeout = 28800"
"""The servers' own default. A short limit would end a session that rests between its rounds."""

FROZEN_S: Final = 20
"""A process that holds a lock and is silent for so long is frozen or lost, and its session ends."""

END_IF_FROZEN: Final = f"SET SESSION wait_timeout = {FROZEN_S}"
"""Replaces `STAY_OPEN` during a transaction: MySQL has no limit for idle transactions alone."""

UNTIL_FROZEN: Final[Mapping[str, str]] = {"idle_in_transaction_session_timeout": f"{FROZEN_S}s"}
"""The same for a transaction of PostgreSQL."""

_MYSQL: Final[Mapping[str, str]] = {
    # Otherwise a COMMIT would start the next transaction, or end the session.
    "completion_type": "'NO_CHAIN'",
    # The binary log has a TIMESTAMP in UTC, and in UTC no hour occurs twice.
    "time_zone": "'+00:00'",
    # No result may be truncated, and no long scan or statement without a key may be refused.
    "sql_select_limit": "18446744073709551615",
    "sql_big_selects": "1",
    "sql_safe_updates": "0",
    "group_concat_max_len": "16777216",
    "max_sort_length": "8192",
    # Expressions, and the output of SHOW GRANTS, mean the same on every server.
    "sql_auto_is_null": "0",
    "div_precision_increment": "4",
    "sql_quote_show_create": "1",
    "innodb_lock_wait_timeout": "5",
}

# Sorting a backfill takes minutes, and `verify` keeps its snapshot while it reads Kafka. Each
# product runs only its own versioned comment: MariaDB skips those for MySQL 5.7 and later.
_MYSQL_TIME_LIMITS: Final = (
    "/*M! , max_statement_time = 0, idle_transaction_timeout = 0,"
    " idle_readonly_transaction_timeout = 0, idle_write_transaction_timeout = 0 */"
    " /*!80000 , max_execution_time = 0 */"
)


def mysql_settings(*, autocommit: bool) -> tuple[str, ...]:
    """Return the statements that set up a session of MySQL or MariaDB, in order."""
    variables = ", ".join(f"{name} = {value}" for name, value in _MYSQL.items())
    return (
        # First, because it also commits a transaction that `init_connect` has left open.
        "SET autocommit = 1",
        LENIENT_MODE,
        "SET NAMES utf8mb4",
        f"SET SESSION autocommit = {autocommit:d}, {variables} {_MYSQL_TIME_LIMITS}",
        # The only level that allows writes on a server with statement-based binary logging.
        "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ",
        STAY_OPEN,
    )


TEXT_FORMS: Final[Mapping[str, str]] = {
    "DateStyle": "ISO, MDY",
    "IntervalStyle": "postgres",
    "TimeZone": "UTC",
    "bytea_output": "hex",
    "extra_float_digits": "1",
}
"""PostgreSQL's settings for how a value is printed. A role's defaults must not change a record."""

POSTGRES_DEFAULTS: Final[Mapping[str, str]] = {
    # They change what a statement means, or how the catalog prints a name.
    "array_nulls": "on",
    "quote_all_identifiers": "off",
    "standard_conforming_strings": "on",
    "transform_null_equals": "off",
    # A statement that must not wait, or hold its locks for long, sets a limit of its own.
    "idle_in_transaction_session_timeout": "0",
    "lock_timeout": "0",
}
"""PostgreSQL's own defaults. Few servers change them, so a connection that repeats its settings for
each transaction may leave out those that it has already."""

_HAS_TRANSACTION_TIMEOUT: Final = 170_000


def postgres_settings(server_version: int) -> dict[str, str]:
    """Return the settings for PostgreSQL of this version, apart from `POSTGRES_DEFAULTS`."""
    # Sorting a backfill takes minutes. The driver limits the wait for a response.
    limits = {"statement_timeout": "0"}
    if server_version >= _HAS_TRANSACTION_TIMEOUT:
        limits["transaction_timeout"] = "0"
    return {**TEXT_FORMS, **limits}


def local_settings(settings: Mapping[str, str]) -> str:
    """Return the statements that give PostgreSQL these settings for one transaction."""
    return "; ".join(f"SET LOCAL {name} = '{value}'" for name, value in settings.items())
