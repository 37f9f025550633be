import logging

import pytest
import structlog


@pytest.fixture(autouse=True)
def _restore_logging(monkeypatch):
    """Undo the logging set-up of commands that tests run in this process."""
    monkeypatch.setattr(logging.root, "handlers", [])
    yield
    logging.getLogger("bridge").setLevel(logging.NOTSET)
    logging.captureWarnings(False)
    structlog.reset_defaults()
