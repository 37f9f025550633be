"""Apply bridge's settings to each transaction, and never to a session that may be shared.

A pooler in transaction mode shares its sessions with the application. The settings are sent with
the first statement of a transaction, so that they cost no round trip. They still cost the server
more than a short query, so a reader's unshared session keeps them.
"""

import re
import sys
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from functools import cache
from typing import Any, Final, NamedTuple, Self, cast

import psycopg
from psycopg import errors, sql
from psycopg.abc import Params
from psycopg.pq import Format, TransactionStatus

from bridge.drivers import postgres
from bridge.drivers.session_settings import (
    FROZEN_S,
    POSTGRES_DEFAULTS,
    UNTIL_FROZEN,
    local_settings,
    postgres_settings,
)

__all__ = ["LocalConnection", "LocalCursor"]

_SETTINGS: Final[Mapping[str, str]] = {
    # A generic plan cannot know how few rows a window holds and may scan the whole table.
    "plan_cache_mode": "force_custom_plan",
    "jit": "off",
    "client_min_messages": "warning",
    # A statement keeps its locks while its rows wait for a client that has stopped reading.
    "tcp_user_timeout": f"{FROZEN_S}s",
}
_OF_SESSION: Final[dict[str, str]] = {
    "default_transaction_isolation": "read committed",
    "plan_cache_mode": "force_generic_plan",
}

PLAN_S = 10.0
"""The lifetime of a prepared statement's plan. A plan for a small table may scan it."""

# Each statement has to see what was committed while the one before it waited for a lock. This
# setting ends with the transaction even without LOCAL, which would log a warning in a pipeline.
_ISOLATION: Final = b"SET transaction_isolation = 'read committed'"

_OUTSIDE_TRANSACTIONS: Final = re.compile(
    rb"(\s|--.*\n)*(VACUUM|(CREATE(\s+UNIQUE)?|DROP|REINDEX)\s+INDEX\s+CONCURRENTLY)\b", re.I
)


class _Prelude(NamedTuple):
    """The settings in three forms.

    Attributes:
        statements: one for each setting. They take no snapshot, so that a BEGIN may follow.
        select: one statement for all but the isolation level.
        session: sets them for a whole session, in which prepared statements keep their plans.
    """

    statements: tuple[bytes, ...]
    select: bytes
    session: bytes


@cache
def _prelude(server_version: int, changed: tuple[str, ...], *, unfiltered: bool) -> _Prelude:
    settings = {**postgres_settings(server_version), **_SETTINGS}
    settings |= {name: POSTGRES_DEFAULTS[name] for name in changed}
    if unfiltered:
        settings["row_security"] = "off"
    statements = (f"SET LOCAL {name} = '{value}'".encode() for name, value in settings.items())
    calls = (f"set_config('{name}', '{value}', true)" for name, value in settings.items())
    kept = settings | _OF_SESSION
    session = "; ".join(f"SET {name} = '{value}'" for name, value in kept.items())
    select = f"SELECT {', '.join(calls)}"
    return _Prelude((_ISOLATION, *statements), select.encode(), session.encode())


class LocalCursor(psycopg.Cursor[Any]):
    """Sends the settings ahead of a statement that starts a transaction, explicit or implicit.

    `prepare` is for a frequent statement that one plan suits. It has no effect in a shared session.
    """

    def execute(  # type: ignore[override]  # no template strings
        self,
        query: str | bytes | sql.Composable,
        params: Params | None = None,
        *,
        prepare: bool | None = None,
        binary: bool | None = None,
    ) -> Self:
        conn = cast("LocalConnection", self.connection)
        if isinstance(query, sql.Composable):
            query = query.as_bytes(conn)
        text = query.encode() if isinstance(query, str) else query
        idle = conn.pgconn.transaction_status == TransactionStatus.IDLE
        if not idle or _OUTSIDE_TRANSACTIONS.match(text):
            return super().execute(text, params, prepare=False, binary=binary)
        if conn.has_settings and prepare:
            conn.drop_old_plans()
            try:
                return super().execute(text, params, prepare=True, binary=binary)
            except errors.FeatureNotSupported:  # a column has changed its type
                conn.prepare_threshold = None
        elif conn.has_settings and not params:  # else it needs a plan for its values
            return super().execute(text, params, prepare=False, binary=binary)
        prelude = conn.prelude
        if params or binary or self.format == Format.BINARY:
            # A statement with parameters cannot share a message. A pipeline is one transaction too.
            with conn.pipeline(), psycopg.Cursor(conn) as ahead:
                ahead.execute(_ISOLATION)
                ahead.execute(prelude.select)
                super().execute(text, params, prepare=False, binary=binary)
            return self
        super().execute(b"; ".join((*prelude.statements, text)), params, prepare=False)
        return self.set_result(len(prelude.statements))


class LocalConnection(postgres.Connection):
    """An autocommit connection whose `transaction` blocks start with the settings.

    The server ends a block that idles, so that a frozen process keeps no lock. A snapshot that has
    to wait for other work needs a BEGIN of its own.

    Attributes:
        unfiltered: a statement that row security would filter fails.
    """

    unfiltered = False
    _planned_s = 0.0
    _changed_defaults: tuple[str, ...] = ()

    def note_defaults(self) -> None:
        """Find the `POSTGRES_DEFAULTS` that the server, the database or the role has changed."""
        query = "SELECT " + ", ".join(f"current_setting('{name}')" for name in POSTGRES_DEFAULTS)
        [found] = psycopg.Cursor(self).execute(query.encode())
        self._changed_defaults = tuple(
            name
            for (name, default), value in zip(POSTGRES_DEFAULTS.items(), found, strict=True)
            if value != default
        )

    @property
    def has_settings(self) -> bool:
        """Whether statements may rely on `keep_settings`."""
        return self.prepare_threshold is not None

    def keep_settings(self) -> None:
        """Apply the settings to the session, which must be unshared, and allow `prepare`."""
        psycopg.Cursor(self).execute(self.prelude.session)
        self.prepare_threshold = sys.maxsize  # no statement is prepared unless it asks for that
        self._planned_s = time.monotonic()

    def drop_old_plans(self) -> None:
        """Make the server plan the prepared statements again, if that is due."""
        if time.monotonic() > self._planned_s + PLAN_S:
            psycopg.Cursor(self).execute(b"DISCARD PLANS")
            self._planned_s = time.monotonic()

    @property
    def prelude(self) -> _Prelude:
        return _prelude(
            self.pgconn.server_version, self._changed_defaults, unfiltered=self.unfiltered
        )

    @contextmanager
    def transaction(
        self, savepoint_name: str | None = None, force_rollback: bool = False
    ) -> Iterator[psycopg.Transaction]:
        outermost = self.pgconn.transaction_status == TransactionStatus.IDLE
        with super().transaction(savepoint_name, force_rollback) as transaction:
            if outermost:
                statements = (*self.prelude.statements, local_settings(UNTIL_FROZEN).encode())
                self.execute(b"; ".join(statements[self.isolation_level is not None :]))
            yield transaction
