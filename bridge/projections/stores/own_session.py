"""Run a store's statements in its own schema and role, whatever a handler has set.

Otherwise a tenant's `search_path` leads the store to that tenant's copy of the offsets, and events
are applied twice. A handler's settings may outlast its transaction, on any connection of the pool.
"""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Final

from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.projections.stores.dialects.base import SessionSettings, StoreDialect

__all__ = ["OwnSession"]

_SCHEMA_MAP: Final = "schema_translate_map"
_IS_OWN: Final = "bridge_has_own_settings"


class OwnSession:
    """Switches a connection to the settings that a new one has, and back.

    The handler's settings return, because a framework may remember what it has set, and deferred
    triggers run at the commit.

    Args:
        remembers: only a handler changes the settings, and no rollback or other user of the pool.
            They are then read once for each batch.

    Attributes:
        settings: None for SQLite, and for a pool that no handler uses.
    """

    def __init__(self, dialect: StoreDialect, *, remembers: bool) -> None:
        self._remembers = remembers
        self.settings: SessionSettings | None = None
        self._dialect = dialect

    @asynccontextmanager
    async def __call__(self, connection: AsyncConnection) -> AsyncIterator[None]:
        """Enclose statements on the store's tables."""
        undo = AsyncExitStack()
        try:
            await self._switch(connection, undo)
            yield
        except Exception:
            with suppress(Exception):  # the transaction may be aborted
                await undo.aclose()
            raise
        if connection.in_transaction():
            await undo.aclose()

    def hand_over(self, connection: AsyncConnection) -> None:
        """Call this before a handler gets the connection."""
        connection.info.pop(_IS_OWN, None)

    async def restore(self, connection: AsyncConnection) -> None:
        """Undo a handler's settings. A broken transaction is left for its next use to report."""
        with suppress(Exception):
            await self._switch(connection, AsyncExitStack())

    async def _switch(self, connection: AsyncConnection, undo: AsyncExitStack) -> None:
        own_map = connection.engine.get_execution_options().get(_SCHEMA_MAP)
        found_map = await connection.run_sync(lambda c: c.get_execution_options().get(_SCHEMA_MAP))
        if found_map != own_map:
            await connection.execution_options(schema_translate_map=own_map)
            undo.push_async_callback(connection.execution_options, schema_translate_map=found_map)
        if (own := self.settings) is None or connection.info.get(_IS_OWN):
            return
        found = await self._dialect.read_session(connection)
        connection.info[_IS_OWN] = self._remembers and found == own
        if found and found != own:
            await self._dialect.change_session(connection, found, own)
            undo.push_async_callback(self._dialect.change_session, connection, own, found)
