"""Outbox tables on the shared servers."""

import pytest

from tests.ops.cut_over.outbox import Outbox


@pytest.fixture
def deleting(tmp_path, database_url, kafka, app):
    """An application on PostgreSQL that deletes each row in the transaction that inserts it."""
    return Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=False)


@pytest.fixture
def keeping(tmp_path, database_url, kafka, app):
    """An application on PostgreSQL that keeps its rows."""
    return Outbox(tmp_path, database_url, kafka.bootstrap_servers, app, keeps_rows=True)
