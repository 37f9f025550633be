"""Journals of the demonstration."""

from pathlib import Path

import pytest

from bridge.core.model.rows import RowKey
from bridge.demo.databases import BEGINNING, DemoDatabase, open_database
from bridge.demo.scenario import Deposit
from bridge.errors import BridgeError, ConfigError


@pytest.fixture(params=["sqlite", pytest.param("postgresql", marks=pytest.mark.servers)])
def url(request: pytest.FixtureRequest, tmp_path: Path) -> str:
    """The URL of each kind of database."""
    if request.param == "sqlite":
        return f"sqlite:///{tmp_path}/journal.db"
    return str(request.getfixturevalue("database_url"))


@pytest.fixture
def database(url: str) -> DemoDatabase:
    """A journal that is not created yet."""
    return open_database(url, "bridge-demo-test")


def _idle() -> None:
    """Work that takes no time."""


def test_an_event_committed_late_is_below_the_cursor(database: DemoDatabase) -> None:
    database.create()
    one, other = database.connect(), database.connect()
    seen: list[Deposit] = []

    def overtaken() -> None:
        other.append(RowKey("b", 1), '{"amount": 2}', _idle, fair=False)
        seen.extend(other.after(BEGINNING))

    one.append(RowKey("a", 1), '{"amount": 1}', overtaken, fair=False)
    last = seen[-1]
    assert [deposit.key for deposit in seen] == [("b", 1)]
    assert other.after((last.timestamp_ms, *last.key)) == []
    assert [deposit.key for deposit in other.everything()] == [("a", 1), ("b", 1)]
    one.close()
    other.close()
    database.remove()


def test_a_fair_time_is_taken_after_the_work(database: DemoDatabase) -> None:
    database.create()
    session = database.connect()
    times = []

    def work() -> None:
        times.append(session.append(RowKey("a", 1), '{"amount": 1}', _idle, fair=True))

    times.append(session.append(RowKey("b", 1), '{"amount": 1}', work, fair=True))
    assert times == sorted(times)
    assert [d.persistence_id for d in session.after(BEGINNING)] == ["a", "b"]
    session.close()
    database.remove()


def test_an_existing_journal_is_neither_used_nor_removed(url: str, database: DemoDatabase) -> None:
    database.create()
    session = database.connect()
    session.append(RowKey("a", 1), '{"amount": 1}', _idle, fair=False)
    again = open_database(url, "bridge-demo-test")
    with pytest.raises(BridgeError):
        again.create()
    again.remove()
    assert [deposit.key for deposit in session.everything()] == [("a", 1)]
    session.close()
    database.remove()


@pytest.mark.parametrize("url", ["oracle://u:secret@host/db", "nonsense"])
def test_an_unusable_journal_url_is_refused(url: str) -> None:
    with pytest.raises(ConfigError) as refusal:
        open_database(url, "bridge-demo-test")
    assert "secret" not in str(refusal.value)
    assert "postgresql://" in str(refusal.value)
