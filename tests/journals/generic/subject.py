"""A journal that is read by SQLAlchemy alone, and written by the library for applications."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from sqlalchemy import Connection, Engine, create_engine, delete, insert, select, text, update
from sqlalchemy.pool import NullPool

from bridge.journals.gaps.journal import GapsJournal
from bridge.journals.generic.database import GenericDatabase
from bridge.journals.generic.installer import GenericInstaller
from bridge.journals.generic.tables import BridgeTables
from bridge.journals.ports.journal import JournalReader, PageLimits
from bridge.writer.tables import bridge_counter, bridge_events, counted_events
from tests.contracts.journal_backfill import ForeignSubject
from tests.contracts.journal_subject import APP, NAME

__all__ = ["CountedSubject", "GenericSubject", "PostgresGenericSubject", "SqliteGenericSubject"]


class GenericWriting:
    """A `Writing`; with `counted`, ids come from the counter."""

    def __init__(self, engine: Engine, *, counted: bool) -> None:
        self._connection: Connection = engine.connect()
        self._connection.begin()
        self._counted = counted

    def append(
        self,
        pid: str,
        nr: int,
        *,
        payload: bytes | None = b"{}",
        tags: Sequence[str] = ("a",),
        timestamp_ms: int = 1_000,
    ) -> None:
        row: dict[str, Any] = {
            "persistence_id": pid,
            "sequence_nr": nr,
            "event_type": "Done",
            "content_type": "application/json",
            "payload": payload,
            "tags": list(tags),
            "metadata": {},
            "timestamp_ms": timestamp_ms,
        }
        if self._counted:
            last = bridge_counter.c.last
            self._connection.execute(update(bridge_counter).values(last=last + 1))
            row["ordering"] = self._connection.execute(select(last)).scalar_one()
            self._connection.execute(insert(counted_events), row)
        else:
            self._connection.execute(insert(bridge_events), row)

    def savepoint(self) -> None:
        self._savepoint = self._connection.begin_nested()

    def rollback_to_savepoint(self) -> None:
        self._savepoint.rollback()

    def commit(self) -> None:
        self._connection.commit()
        self._connection.close()

    def rollback(self) -> None:
        self._connection.rollback()
        self._connection.close()


class GenericSubject(ForeignSubject):
    """An installed journal; `url` as SQLAlchemy reads it."""

    null_payload = False
    counted = False

    def __init__(self, url: str) -> None:
        super().__init__()
        self.url = url
        self.engine = create_engine(url, poolclass=NullPool)
        self._tables = BridgeTables(None, counted=self.counted)
        self.installer().install(None)

    def installer(self) -> GenericInstaller:
        return GenericInstaller(APP, NAME, self.url, self._tables)

    def database(self) -> GenericDatabase:
        return GenericDatabase((APP, NAME), self.url, self._tables)

    def make_journal(self, limits: PageLimits, start: str) -> JournalReader:
        return GapsJournal(self.database(), limits, start)

    def begin(self) -> GenericWriting:
        return GenericWriting(self.engine, counted=self.counted)

    def run(self, statement: str, *params: object) -> None:
        assert not params
        with self.engine.begin() as connection:
            connection.execute(text(statement))

    def save_copy(self) -> None:
        with self.engine.begin() as connection:
            self._copy = [row._asdict() for row in connection.execute(select(self._tables.state))]

    def restore_copy(self) -> None:
        """A restored volume keeps the server's identity; it only lacks the later writes."""
        with self.engine.begin() as connection:
            connection.execute(delete(self._tables.state))
            connection.execute(insert(self._tables.state), self._copy)


class CountedSubject(GenericSubject):
    """Ids come from the counter, so writers wait for each other."""

    concurrent = False
    counted = True


class PostgresGenericSubject(GenericSubject):
    nul_text = False


class SqliteGenericSubject(GenericSubject):
    """A SQLite file whose writers have a short lock timeout."""

    concurrent = False

    def __init__(self, path: Path) -> None:
        super().__init__(f"sqlite:///{path}?timeout=0.2")
