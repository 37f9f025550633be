"""An application's journal on a real server, with owner, writer and relay roles and awkward
names.
"""

import uuid
from collections.abc import Iterator

import psycopg
import pytest
from psycopg import sql

from tests.journals.postgres.application import Application, MakeApplication
from tests.journals.postgres.foreign import ForeignJournal
from tests.services import PostgresServer


@pytest.fixture
def roles(postgres: PostgresServer) -> Iterator[tuple[str, str, str]]:
    """Names of three fresh unprivileged roles: owner, writer, relay."""
    suffix = uuid.uuid4().hex[:8]
    names = (f'Own"er {suffix}', f"Wri'ter {suffix}", f'Re"lay {suffix}')
    with psycopg.connect(postgres.url(), autocommit=True) as conn:
        for name in names:
            conn.execute(sql.SQL("CREATE ROLE {} NOLOGIN").format(sql.Identifier(name)))
    yield names
    with psycopg.connect(postgres.url(), autocommit=True) as conn:
        for name in names:
            conn.execute(sql.SQL("DROP ROLE {}").format(sql.Identifier(name)))


@pytest.fixture
def foreign(roles: tuple[str, str, str], database_url: str) -> Iterator[ForeignJournal]:
    """An empty actor-ts journal in its owner's schema."""
    journal = ForeignJournal(database_url, *roles)
    journal.create_schema()
    journal.create_table()
    yield journal
    journal.close()


@pytest.fixture
def whole_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep WAL readers from cutting a page short when the server is waiting for CPU time."""
    for limit in ("HELD_S", "READ_S"):
        monkeypatch.setattr(f"bridge.journals.postgres.wal.stream.reader.{limit}", 60.0)


@pytest.fixture
def application(database_url: str) -> Iterator[MakeApplication]:
    """Creates an application's table, and closes all its connections afterwards."""
    made: list[Application] = []

    def make(*arguments: str, url: str = database_url, **columns: object) -> Application:
        made.append(Application(url, *arguments, **columns))
        return made[-1]

    yield make
    for one in made:
        one.close()
