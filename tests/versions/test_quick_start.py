"""The steps of docs/getting-started.md, on each SQL database and with each ordering."""

import os
import re
import subprocess
import sys

import pytest
from sqlalchemy import create_engine, text

from bridge.writer import Event, append
from tests.ops.shop import Shop
from tests.services.mysql import READABLE_LOG

pytestmark = [pytest.mark.stores, pytest.mark.timeout(1_000)]  # servers may have to be installed

_ORDERS = 20
_PROJECTION = """\
from sqlalchemy import text
from bridge.projections import Projection, SqlStore

def apply(event, tx):
    tx.execute(text("INSERT INTO orders VALUES (:total)"), event.json())

totals = Projection("totals", tags=["orders"], handler=apply, store=SqlStore({url!r}))
"""


@pytest.fixture
def quick_start(tmp_path, app, database_url, kafka, capsys):
    """Return a function that runs the steps on a journal; the read model is in PostgreSQL."""

    def run(url, ordering):
        shop = Shop(tmp_path, app, url, kafka.bootstrap_servers, capsys)
        shop.configure({"ordering": ordering})
        _bridge(shop, "init")
        _bridge(shop, "check", "--connect")
        for first in (0, _ORDERS // 2):  # the second relay continues from a cursor
            _append(url, range(first, first + _ORDERS // 2), counted=ordering == "counter")
            shop.relay()
        assert shop.status()["lag"]["rows"] == 0
        assert _bridge(shop, "verify", "--json").json["records"] == _ORDERS
        assert "order-" in _bridge(shop, "tail", "orders", "--from-beginning", "--limit", "1").out
        _bridge(shop, "dlq", "list")
        assert _projected(shop, database_url) == list(range(_ORDERS))
        _bridge(shop, "uninstall", "--drop-events")

    return run


def _bridge(shop, *command):
    ended = shop.bridge(*command)
    assert ended.code == 0, str(ended)
    return ended


def _engine(url):
    url = re.sub("^postgresql:", "postgresql+psycopg:", url)
    return create_engine(re.sub("^mysql:", "mysql+pymysql:", url))


def _append(url, numbers, *, counted):
    engine = _engine(url)
    with engine.begin() as tx:
        for number in numbers:
            placed = Event(type="OrderPlaced", payload={"total": number}, tags=["orders"])
            append(tx, f"order-{number}", [placed], expected_sequence_nr=0, counted=counted)
    engine.dispose()


def _projected(shop, url):
    engine = _engine(url)
    with engine.begin() as tx:
        tx.execute(text("CREATE TABLE orders (total int)"))
    (shop.folder / "totals.py").write_text(_PROJECTION.format(url=url))
    done = subprocess.run(
        [sys.executable, "-m", "bridge", "project", "totals:totals", "--until-caught-up"],
        cwd=shop.folder,
        env={key: value for key, value in os.environ.items() if not key.startswith("BRIDGE_")},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, "Traceback" in done.stderr) == (0, False), done.stderr
    with engine.begin() as tx:
        totals = sorted(tx.scalars(text("SELECT total FROM orders")))
    engine.dispose()
    return totals


@pytest.mark.parametrize("ordering", ["snapshot", "gaps", "wal"])
def test_on_postgresql(quick_start, database_url, ordering):
    quick_start(database_url, ordering)


@pytest.mark.parametrize("ordering", ["gaps", "binlog"])
def test_on_mysql(quick_start, mysql_database, ordering):
    quick_start(mysql_database("mysql", **READABLE_LOG), ordering)


@pytest.mark.parametrize("ordering", ["gaps", "binlog", "counter"])
def test_on_mariadb(quick_start, mysql_database, ordering):
    quick_start(mysql_database("mariadb", **READABLE_LOG), ordering)


def test_on_sqlite(quick_start, tmp_path):
    (tmp_path / "shop.db").touch()
    quick_start(f"sqlite:///{tmp_path}/shop.db", "sequence")
