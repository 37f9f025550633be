"""Journals on the shared MariaDB or MySQL server."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.journals.mysql.subject import ACTOR_TS, ACTOR_TS_LOG, BRIDGE, MysqlSubject


@pytest.fixture(autouse=True)
def _whole_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep binlog readers from cutting a page short when the machine is busy."""
    for limit in ("READ_S", "RECENT_READ_S"):
        monkeypatch.setattr(f"bridge.journals.mysql.binlog.stream.reader.{limit}", 60.0)


@pytest.fixture
def ours(mysql_url: str) -> Iterator[MysqlSubject]:
    """An installed journal of layout `bridge`."""
    with closing(MysqlSubject(mysql_url, BRIDGE)) as subject:
        subject.installer().install(None)
        yield subject


@pytest.fixture
def foreign(mysql_url: str) -> Iterator[MysqlSubject]:
    """An actor-ts journal, not installed yet."""
    with closing(MysqlSubject(mysql_url, ACTOR_TS)) as subject:
        yield subject


@pytest.fixture
def journal(logged_url: str) -> Iterator[MysqlSubject]:
    """An actor-ts journal that is read from the binlog, with two events to backfill."""
    with closing(MysqlSubject(logged_url, ACTOR_TS_LOG)) as subject:
        subject.commit(("old", 1), ("old", 2))
        subject.installer().install(None)
        yield subject
