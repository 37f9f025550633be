"""System checks name the settings with which bridge fails."""

import sqlite3
import sys
from contextlib import closing, suppress

import pytest
from django.core import checks
from django.core.management import call_command
from django.db import OperationalError, connection, connections, transaction
from django.test.utils import override_settings

from bridge.errors import BridgeError
from bridge.writer import Event, append, read_events
from tests.django.settings import database_settings


def _found():
    messages = checks.run_checks()
    assert not any(message.is_serious() for message in messages)
    return [message.id for message in messages]


def _read_then_append(file):
    """Let another connection take the write lock in between, if it can."""
    with transaction.atomic(), closing(sqlite3.connect(file, timeout=0)) as relay:
        read_events(connection, "anna")
        with suppress(sqlite3.OperationalError):
            relay.execute("BEGIN IMMEDIATE")
        append(connection, "anna", [Event(payload={}, type="Placed")], expected_sequence_nr=0)


def test_sqlite_needs_immediate_transactions(use, tmp_path):
    url = f"sqlite:///{tmp_path}/db"
    use(default=database_settings(url))
    call_command("migrate", verbosity=0)
    assert _found() == ["bridge.W001"]
    with pytest.raises(OperationalError, match="database is locked"):
        _read_then_append(tmp_path / "db")
    use(default=database_settings(url, OPTIONS={"transaction_mode": "immediate"}))
    assert _found() == []
    _read_then_append(tmp_path / "db")


def test_a_database_without_bridge_or_in_memory_is_not_reported(use, tmp_path):
    class Router:
        def allow_migrate(self, db, _app_label, **_):
            return db == "default"

    cache = database_settings(f"sqlite:///{tmp_path}/cache")
    use(default=database_settings("sqlite:///:memory:"), cache=cache)
    assert _found() == ["bridge.W001"]
    with override_settings(DATABASE_ROUTERS=[Router()]):
        assert _found() == []
    use(default={})
    assert _found() == []


def test_a_missing_driver_is_named(use, monkeypatch):
    use(default=database_settings("postgresql://127.0.0.1:1/shop"))
    assert _found() == []
    monkeypatch.setitem(sys.modules, "psycopg", None)
    (message,) = checks.run_checks(tags=["bridge"])
    assert message.id == "bridge.W002"
    assert "journal-bridge[postgres]" in message.hint


def test_an_engine_that_cannot_be_loaded_is_named(use):
    use(default=database_settings("sqlite:///:memory:"), old={"ENGINE": "no.such.engine"})
    assert [message.id for message in checks.run_checks(tags=["bridge"])] == ["bridge.W002"]


def test_an_unsupported_engine_is_named(use, monkeypatch, tmp_path):
    use(default=database_settings(f"sqlite:///{tmp_path}/shop.db"))
    monkeypatch.setattr(type(connections["default"]), "vendor", "oracle")
    assert _found() == ["bridge.W003"]
    with pytest.raises(BridgeError, match="does not support"):
        call_command("migrate", verbosity=0)
