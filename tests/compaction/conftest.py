import pytest

from tests.compaction.states import States
from tests.integration.sqlite_stage import SqliteStage


@pytest.fixture
def states(tmp_path, database_url, kafka, app):
    return States(tmp_path, database_url, kafka.bootstrap_servers, app)


@pytest.fixture
def store(tmp_path, kafka, app):
    return SqliteStage(tmp_path, kafka.bootstrap_servers, app)
