import pytest

from tests.integration.stage import Stage

HOLD = {"on_fatal": "hold", "hold_retry_ms": 300, "session_timeout_ms": 30_000}


@pytest.fixture
def make_stage(tmp_path, database_url, kafka, app):
    """Prepares a journal on the shared servers; its relays hold after a fatal error."""

    def make(relay=None, partitions=1, **journal):
        keys = {"url": database_url, "layout": "bridge", **journal}
        more = {"journals": {"orders": keys}, "relay": HOLD | (relay or {})}
        servers = kafka.bootstrap_servers
        return Stage(tmp_path, database_url, servers, app, partitions=partitions, more=more)

    return make
