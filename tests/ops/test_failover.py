"""A journal without the last events: a promoted replica, a restored SQLite file."""

import shutil
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import create_engine
from sqlalchemy.pool import NullPool

from bridge.writer import Event, append
from tests.ops.shop import Shop
from tests.services import MysqlFactory
from tests.services.mysql import database_of
from tests.waiting import wait_until

_EVENT = Event(type="Done", payload={}, tags=["red"])


def _write(url: str, entity: str, count: int, *, after: int = 0) -> None:
    driver = url.replace("mysql:", "mysql+pymysql:")
    with create_engine(driver, poolclass=NullPool).begin() as connection:
        append(connection, entity, [_EVENT] * count, expected_sequence_nr=after)


def _require_recovery(shop: Shop, url: str, problem: str) -> None:
    """Require that the relay stops, and that re-anchoring leaves no gap or duplicate."""
    assert problem in shop.relay(code=6)
    assert problem in shop.bridge("status").out
    reanchored = shop.bridge("cursors", "reanchor", "--yes")
    assert reanchored.code == 0, reanchored
    assert all(f"'p'/{nr} in " in reanchored.out for nr in (6, 7)), "the journal has lost them"
    _write(url, "r", 1)
    shop.relay()
    report: dict[str, Any] = shop.bridge("verify", "--json").json
    kinds = ("missing", "duplicated", "inverted", "not_published_yet")
    assert [report[kind] for kind in kinds] == [0, 0, 0, 0], report
    assert report["rows"] == 5 + 3 + 1


@pytest.mark.slow
def test_a_replica_that_was_promoted_without_the_last_events(
    bare_shop: Shop, private_mysql: MysqlFactory
) -> None:
    primary, replica = private_mysql(), private_mysql({"server-id": "2", "log-slave-updates": "ON"})
    replica.follow(primary.port)
    url = primary.create_database()
    bare_shop.configure(journal={"url": url})
    assert bare_shop.bridge("init").code == 0
    _write(url, "p", 5)
    bare_shop.relay()
    wait_until(lambda: replica.logged() == primary.logged(), 60, "the replica")
    replica.promote()
    _write(url, "p", 2, after=5)
    bare_shop.relay()
    primary.close()

    promoted = replica.url(database_of(url))
    bare_shop.configure(journal={"url": promoted})
    _write(promoted, "q", 3)
    _require_recovery(bare_shop, promoted, "timeline is")


@pytest.mark.slow
def test_a_file_that_was_copied_back(bare_shop: Shop, tmp_path: Path) -> None:
    file, copy = tmp_path / "journal.db", tmp_path / "copy.db"
    file.touch()
    url = f"sqlite:///{file}"
    bare_shop.configure(journal={"url": url})
    assert bare_shop.bridge("init").code == 0
    _write(url, "p", 5)
    bare_shop.relay()
    shutil.copy(file, copy)
    _write(url, "p", 2, after=5)
    bare_shop.relay()  # it renews the witness that the copy has; the next one replaces it
    bare_shop.relay()
    copy.replace(file)
    _write(url, "q", 3)
    _require_recovery(bare_shop, url, "witness")
