"""The part of a `SqlStore` that differs by database."""

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence
from contextlib import AbstractAsyncContextManager, nullcontext
from hashlib import sha256
from typing import Any, ClassVar, Final, NamedTuple

from sqlalchemy import Dialect, Executable, Table, select
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.core.projection.offsets import IncomingEvent, PartitionKey
from bridge.projections.stores.tables import ProjectionTables, matching
from bridge.projections.stores.transaction_guard import SESSION_ID, TransactionGuard

__all__ = [
    "DEDUPE_COLUMNS",
    "ELSEWHERE",
    "HEAD",
    "LATE",
    "WAITING",
    "SessionSettings",
    "StoreDialect",
    "chunks",
]


HEAD, LATE, WAITING, ELSEWHERE = range(4)
"""The kinds of rows that `StoreDialect.look_up` returns."""

DEDUPE_COLUMNS: Final = (
    "projection",
    "topic",
    "source",
    "entity",
    "sequence_nr",
    "partition",
    "seen_offset",
)

_ROWS_PER_STATEMENT: Final = 1_000
"""Keeps a statement below SQLite's limit on parameters and MySQL's on packets."""


class SessionSettings(NamedTuple):
    """The settings that decide which table a name means, and who may use it."""

    schema: str | None
    role: str | None


class StoreDialect(ABC):
    """Builds and runs the statements of one database.

    Attributes:
        session_query: returns the session's id and its `SessionSettings`.
        sessions_query: returns the ids of the server's sessions, at least of this user's.
        schema: that of the tables, as `find_schema` has returned it.
    """

    guard: ClassVar[type[TransactionGuard]]
    session_query: ClassVar[str] = ""
    sessions_query: ClassVar[str] = ""

    def __init__(self, tables: ProjectionTables, dialect: Dialect) -> None:
        self.schema = ""
        self._tables = tables
        self._quote = dialect.identifier_preparer
        self._names = {
            table: self._quote.format_table(table) for table in tables.metadata.tables.values()
        }
        self._dedupe_columns = ", ".join(map(self._quote.quote, (*DEDUPE_COLUMNS, "digests")))

    async def isolate(self, connection: AsyncConnection, level: str) -> None:  # noqa: B027
        """Choose the isolation level of the transaction that is about to begin."""

    async def find_schema(self, connection: AsyncConnection) -> str:  # noqa: ARG002
        """Return the schema that has the tables, whether or not the store was given its name."""
        return ""

    async def read_session(self, connection: AsyncConnection) -> SessionSettings | None:
        """Return the settings, if the database has any, and keep the id in `connection.info`."""
        if not self.session_query:
            return None
        row: Any = (await connection.exec_driver_sql(self.session_query)).one()
        connection.info[SESSION_ID], schema, role = row
        return SessionSettings(schema, role)

    async def change_session(  # noqa: B027
        self, connection: AsyncConnection, old: SessionSettings, new: SessionSettings, /
    ) -> None:
        """Change the settings, at least until the transaction ends."""

    def lock_number(self, *names: object) -> int:
        """Return the key of an advisory lock, which differs from those of other read models."""
        digest = sha256(repr((self.schema, *names)).encode()).digest()
        return int.from_bytes(digest[:7])

    def queue(self) -> AbstractAsyncContextManager[None]:
        """Enclose a transaction's first write, if the database does not serve waiters in order."""
        return nullcontext()

    @abstractmethod
    async def lock_schema(self, connection: AsyncConnection) -> None:
        """Keep other workers from creating the tables, until `unlock_schema` and the commit."""

    async def unlock_schema(self, connection: AsyncConnection) -> None:  # noqa: B027
        """Release the lock of `lock_schema`, if it outlives the transaction."""

    async def check_tables(self, connection: AsyncConnection) -> None:  # noqa: B027
        """Raise `SetupError` if the tables cannot take part in a transaction."""

    def check_key(self, **columns: str | bytes) -> None:  # noqa: B027
        """Raise `SetupError` if a value is too long for its key column."""

    @abstractmethod
    def upsert(self, table: Table, replace: Sequence[str]) -> Executable:
        """Return an INSERT that locks an existing row instead, and updates these columns."""

    @abstractmethod
    async def look_up(
        self,
        connection: AsyncConnection,
        key: PartitionKey,
        source: str,
        ids: Sequence[bytes],
        beside: Sequence[str] | None = None,
    ) -> Sequence[Any]:
        """Return kind, id, sequence number and digests of heads, late events and dead letters.

        Args:
            beside: the topics whose heads are wanted too, as `ELSEWHERE`. None leaves out the
                digests as well, which a table of format 6 lacks.
        """

    @abstractmethod
    async def remember(
        self,
        connection: AsyncConnection,
        table: Table,
        key: PartitionKey,
        events: Sequence[IncomingEvent],
    ) -> None:
        """Upsert events of one source into a dedupe table. No two have the same primary key."""

    async def next_source(
        self, connection: AsyncConnection, projection: str, topic: str, after: str | None
    ) -> str | None:
        """Return the first source with heads in a topic, or the next one, by an index look-up."""
        heads = self._tables.heads
        sources = select(heads.c.source).where(*matching(heads, projection=projection, topic=topic))
        if after is not None:
            sources = sources.where(heads.c.source > after)
        source: str | None = await connection.scalar(sources.order_by(heads.c.source).limit(1))
        return source

    def _look_up_sql(
        self, projection: str, topic: str, source: str, ids: str, beside: Sequence[str] | None
    ) -> str:
        """Return the query of `look_up`, given an SQL expression for each value or list."""
        tables, names = self._tables, self._names
        heads, late, letters = (names[t] for t in (tables.heads, tables.late, tables.dead_letters))
        entities = f"projection = {projection} AND source = {source} AND entity IN ({ids})"
        in_topic = f"WHERE {entities} AND topic = {topic}"
        digests = "NULL" if beside is None else "digests"
        queries = [
            f"SELECT {HEAD}, entity, sequence_nr, {digests} FROM {heads} {in_topic}",
            f"SELECT {LATE}, entity, sequence_nr, {digests} FROM {late} {in_topic}",
            f"SELECT DISTINCT {WAITING}, entity, 0, NULL FROM {letters} WHERE {entities}",
        ]
        if beside:
            in_others = f"WHERE {entities} AND topic IN ({','.join(beside)})"
            queries.append(
                f"SELECT {ELSEWHERE}, entity, sequence_nr, NULL FROM {heads} {in_others}"
            )
        return " UNION ALL ".join(queries)


def chunks[T](rows: Sequence[T]) -> Iterator[Sequence[T]]:
    """Split rows into the parts that fit into one statement."""
    return (rows[at : at + _ROWS_PER_STATEMENT] for at in range(0, len(rows), _ROWS_PER_STATEMENT))
