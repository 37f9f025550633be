import pytest

from tests.integration.sqlite_stage import SqliteStage


@pytest.fixture
def sqlite_stage(tmp_path, kafka, app):
    return SqliteStage(tmp_path, kafka.bootstrap_servers, app)
