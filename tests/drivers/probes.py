"""Each way in which bridge connects to a database, reduced to its outcome."""

import asyncio
from contextlib import closing

from bridge.admin.context import JournalContext
from bridge.config import Config
from bridge.config.url_file import UrlFile
from bridge.errors import BridgeError
from bridge.journals.registry import open_installer
from bridge.projections import SqlStore
from bridge.reconcile.sources import open_source

__all__ = [
    "BAD_URL",
    "CONNECTED",
    "HOST",
    "LOGIN",
    "OUTAGE",
    "PRIVILEGE",
    "SECRET",
    "TLS",
    "UNKNOWN",
    "counter",
    "init",
    "outcome",
    "renewable",
    "store",
    "verify",
]

SECRET = "hunter2"

CONNECTED = (0, None)
BAD_URL = (2, "config")
LOGIN, TLS, HOST, UNKNOWN, PRIVILEGE = (
    (3, f"database-{cause}") for cause in ("login", "tls", "host", "unknown", "privilege")
)
OUTAGE = (4, "database-unavailable")


def outcome(probe, url):
    """Return the exit code and the error code; pytest shows the message if a test fails."""
    try:
        probe(url)
    except BridgeError as error:
        failure = error
    else:
        return CONNECTED
    print(failure)
    assert SECRET not in str(failure)
    assert "by itself" not in str(failure)
    return failure.exit_code, failure.code


def renewable(file, before, now):
    """Return the URL that an adapter has kept, while its file has changed."""
    file.write_text(before)
    kept = UrlFile(file, before).read()
    file.write_text(now)
    return kept


def _config(url, **journal):
    journals = {"orders": {"url": url, "layout": "bridge", **journal}}
    kafka = {"bootstrap_servers": "unused:9092"}
    return Config.model_validate({"app": "shop", "kafka": kafka, "journals": journals})


def init(url):
    open_installer(_config(url), "orders").install(None)


def counter(url):
    """Go through SQLAlchemy, as the generic adapter does."""
    open_installer(_config(url, ordering="counter"), "orders").install(None)


def verify(url):
    with closing(open_source(JournalContext(_config(url), "orders"), None)) as source:
        list(source.rows())


def store(url):
    async def use():
        opened = SqlStore(url)
        try:
            await opened.open()
        finally:
            await opened.close()

    asyncio.run(use())
