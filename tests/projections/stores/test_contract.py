"""The stores by the common contract."""

from pathlib import Path

import pytest
from sqlalchemy import Connection, text
from sqlalchemy.ext.asyncio import AsyncConnection

from bridge.projections.stores.memory import MemoryStore
from bridge.projections.stores.sql import SqlStore
from tests.contracts.offset_store import OffsetStoreContract, ReadModelSubject, Store
from tests.contracts.store_control import StoreControlContract
from tests.projections.stores.databases import run_sql

_TABLE = "CREATE TABLE numbers (name varchar(20) PRIMARY KEY, number integer NOT NULL)"
_PUT = (
    "INSERT INTO numbers (name, number) VALUES (:name, :number) "
    "ON CONFLICT (name) DO UPDATE SET number = excluded.number"
)
_PUT_ON_MYSQL = (
    "INSERT INTO numbers VALUES (:name, :number) ON DUPLICATE KEY UPDATE number = :number"
)


@pytest.fixture(autouse=True)
def _claims_wait_long(monkeypatch: pytest.MonkeyPatch) -> None:
    """Tests hold a row while a claim waits for it, and may be slow to let go."""
    monkeypatch.setattr("bridge.projections.stores.sql.CLAIM_WAIT_S", 60)
    monkeypatch.setattr("bridge.projections.stores.sql_control._LOCK_WAIT_S", 60)


class SqlSubject(ReadModelSubject):
    def __init__(self, url: str, put: str = _PUT) -> None:
        self._url = url
        self._put = text(put)
        run_sql(url, _TABLE)

    def store(self) -> Store:
        return SqlStore(self._url)

    async def put(self, tx: AsyncConnection, name: str, number: int) -> None:
        await tx.execute(self._put, {"name": name, "number": number})

    def put_plain(self, tx: Connection, name: str, number: int) -> None:
        tx.execute(self._put, {"name": name, "number": number})

    async def rows(self) -> dict[str, int]:
        return dict(run_sql(self._url, "SELECT name, number FROM numbers"))


class MemorySubject(ReadModelSubject):
    def __init__(self) -> None:
        self._store = MemoryStore()

    def store(self) -> Store:
        return self._store

    async def put(self, tx: dict[str, int], name: str, number: int) -> None:
        tx[name] = number

    def put_plain(self, tx: dict[str, int], name: str, number: int) -> None:
        tx[name] = number

    async def rows(self) -> dict[str, int]:
        return dict(self._store.rows)


class TestMemory(OffsetStoreContract, StoreControlContract):
    @pytest.fixture
    def subject(self) -> ReadModelSubject:
        return MemorySubject()


class TestSqlite(OffsetStoreContract, StoreControlContract):
    @pytest.fixture
    def subject(self, tmp_path: Path) -> ReadModelSubject:
        return SqlSubject(f"sqlite:///{tmp_path / 'model.db'}")


class TestPostgres(OffsetStoreContract, StoreControlContract):
    @pytest.fixture
    def subject(self, database_url: str) -> ReadModelSubject:
        return SqlSubject(database_url)


class TestAsyncpg(OffsetStoreContract, StoreControlContract):
    @pytest.fixture
    def subject(self, database_url: str) -> ReadModelSubject:
        return SqlSubject(database_url.replace("postgresql:", "postgresql+asyncpg:"))


class TestMysql(OffsetStoreContract, StoreControlContract):
    @pytest.fixture
    def subject(self, mysql_url: str) -> ReadModelSubject:
        return SqlSubject(mysql_url, _PUT_ON_MYSQL)
