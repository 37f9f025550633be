"""A stage for a library's table."""

import pytest

from tests.integration.libraries.stage import LibraryStage


@pytest.fixture
def stage(tmp_path, database_url, kafka, app):
    return LibraryStage(tmp_path, database_url, kafka.bootstrap_servers, app)
