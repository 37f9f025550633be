"""A failed statement on SQLite leaves no open cursor, whose collection could block the event loop.

Only SQLAlchemy 2.0 leaves one, which `make test-versions` installs.
"""

import asyncio
import gc
import sqlite3
import weakref

import pytest
from sqlalchemy.exc import IntegrityError
from sqlalchemy.ext.asyncio import create_async_engine

from bridge.projections.stores.sql import SqlStore


@pytest.fixture
def open_cursors():
    gc.disable()
    yield weakref.WeakSet()
    gc.enable()


@pytest.fixture
def engine(tmp_path, open_cursors):
    class Cursor(sqlite3.Cursor):
        def close(self):
            open_cursors.discard(self)
            super().close()

    class Connection(sqlite3.Connection):
        def cursor(self):
            cursor = super().cursor(Cursor)
            open_cursors.add(cursor)
            return cursor

    url = f"sqlite+aiosqlite:///{tmp_path / 'model.db'}"
    return create_async_engine(url, connect_args={"factory": Connection})


def test_no_cursor_is_left_to_the_garbage_collector(engine, open_cursors):
    async def open_and_fail():
        try:
            async with SqlStore(engine), engine.begin() as connection:
                after_opening = len(open_cursors)
                await connection.exec_driver_sql("CREATE TABLE t (id int PRIMARY KEY)")
                with pytest.raises(IntegrityError):
                    await connection.exec_driver_sql("INSERT INTO t VALUES (1), (1)")
            return after_opening, len(open_cursors)
        finally:
            await engine.dispose()

    assert asyncio.run(open_and_fail()) == (0, 0)
