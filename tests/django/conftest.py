"""Set Django up in this process, with databases that each test chooses."""

import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

import django
import pymysql
import pytest
from asgiref.local import Local
from django.conf import settings
from django.core.management import call_command
from django.db import connections

from bridge.core.model.backoff import Backoff
from tests.django import settings as project
from tests.projections.stores.databases import url_of
from tests.services.mysql import USES_MYSQLCLIENT
from tests.waiting import wait_until

if not settings.configured:
    settings.configure(**{name: value for name, value in vars(project).items() if name.isupper()})
    django.setup()

DATABASES = [
    "sqlite",
    pytest.param("psycopg", marks=pytest.mark.servers),
    pytest.param("mariadb", marks=pytest.mark.servers),
    pytest.param("mysql", marks=[pytest.mark.stores, pytest.mark.slow]),
]


def _store_threads() -> set[threading.Thread]:
    return {thread for thread in threading.enumerate() if thread.name == "bridge-django"}


def _disconnect() -> None:
    for connection in connections.all(initialized_only=True):
        connection.close()
        getattr(connection, "close_pool", bool)()
    # Other threads have connection objects too, with the settings of an earlier test.
    connections._connections = Local(thread_critical=True)


@pytest.fixture
def use(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[..., None]]:
    """Return a function that replaces the setting DATABASES with its keyword arguments."""

    def use(**databases: dict[str, Any]) -> None:
        _disconnect()
        if not USES_MYSQLCLIENT:
            monkeypatch.setitem(sys.modules, "MySQLdb", pymysql)  # as install_as_MySQLdb does
        monkeypatch.setattr(connections, "settings", connections.configure_settings(databases))

    earlier = _store_threads()
    yield use
    # A handler that had hung would go on with the next test's databases.
    wait_until(lambda: _store_threads() <= earlier, 30, "the end of the store's threads")
    _disconnect()


@pytest.fixture(params=DATABASES)
def url(request: pytest.FixtureRequest) -> str:
    """An empty database."""
    return url_of(request, request.param)


@pytest.fixture
def migrated(url: str, use: Callable[..., None], monkeypatch: pytest.MonkeyPatch) -> str:
    """The URL of Django's default database, with bridge's tables and the read models."""
    pause = Backoff(first_ms=1, max_ms=1)
    monkeypatch.setattr("bridge.projections.worker.applier.RETRY_PAUSE", pause)
    use(default=project.database_settings(url))
    call_command("migrate", run_syncdb=True, verbosity=0)
    return url
