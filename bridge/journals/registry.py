"""The list of backends, and the only code that chooses one for a journal."""

import re
from collections.abc import Callable, Sequence
from contextlib import closing
from importlib import import_module
from typing import Final

from bridge.config import Config
from bridge.core.model.cursor import Cursor
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import RowKey
from bridge.core.model.sharding import Shard
from bridge.drivers.extras import require_driver
from bridge.journals.generic import backend as generic
from bridge.journals.generic.urls import has_dialect
from bridge.journals.ports.backend import Backend, Factories, ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView, NoHeads
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.outbox import Outbox
from bridge.journals.ports.verify import VerifySource
from bridge.journals.shared.checkpoints import SqlOutbox
from bridge.journals.shared.config_rules import PERCENT_ENCODE
from bridge.journals.shared.purged_keys import ReaderWithPurgedKeys

__all__ = [
    "backend_of",
    "open_health",
    "open_installer",
    "open_journal",
    "open_outbox",
    "open_verify_source",
    "purged_keys",
    "register",
    "url_problem",
]

_BACKENDS: Final[list[Backend]] = [
    import_module(module).BACKEND
    for module in (
        "bridge.journals.postgres.backend",
        "bridge.journals.mysql.backend",
        "bridge.journals.cassandra.backend",
        "bridge.journals.dynamodb.backend",
        "bridge.journals.s3.backend",
        "bridge.journals.mongodb.backend",
        "bridge.journals.sqlite.backend",
    )
]


def register(backend: Backend) -> None:
    """Add a backend from outside this package; raise `ValueError` if its URL scheme is taken."""
    if taken := [scheme for scheme in backend.schemes if _by_scheme(scheme)]:
        raise ValueError(f"the URL scheme {taken[0]} belongs to another backend")
    _BACKENDS.append(backend)


def backend_of(url: str) -> Backend:
    """Return the backend for a URL's scheme; the generic one if no other has that scheme."""
    return _by_scheme(url.partition("://")[0].lower()) or generic.BACKEND


def url_problem(url: str) -> str | None:
    """Return why a journal's URL is invalid, without quoting it; None if it is valid."""
    *examples, last = (backend.example_url for backend in _BACKENDS)
    expected = f"expected {', '.join(examples)} or {last}"
    if not url:
        return f"is empty; {expected}"
    if url.startswith(("/", "./")):
        return "is a path, not a URL: use url_file for a file that holds the URL, or sqlite:///PATH"
    backend = backend_of(url)
    if "://" not in url or (backend is generic.BACKEND and not _is_generic(url)):
        return f"is not the URL of a supported database; {expected}"
    if re.search(r"[\s\x00-\x1f]", url):
        return f"contains white space: {PERCENT_ENCODE}"
    return backend.url_rule(url, backend)


def open_journal(
    config: Config,
    name: str,
    limits: PageLimits,
    shard: int = 0,
    *,
    writes_checkpoint: bool = True,
    heads: HeadsView | None = None,
    only: Shard | None = None,
) -> JournalReader:
    """Return the reader of one shard of a journal, not yet connected.

    Args:
        writes_checkpoint: whether `attach` writes the relay's purge checkpoint. Without a cursor
            that resets the checkpoint, after which a cursor that needs purged rows would be
            accepted. So a caller that only inspects the journal must pass False.
        heads: the shard's published heads, which a store without an order needs to read events.
        only: the caller drops the rows of all other shards, so the reader may leave them out.
    """
    factories, target = _resolve(config, name)
    owned = Shard(shard, config.relay.shards)
    reader = factories.reader(
        target, ReaderOptions(limits, owned, writes_checkpoint, heads or NoHeads(), only)
    )
    if not target.purges_outbox:
        return reader
    return ReaderWithPurgedKeys(reader, lambda: purged_keys(config, name))


def purged_keys(config: Config, name: str) -> Sequence[RowKey]:
    """Return the keys of the events that were purged from the journal's outbox last."""
    outbox = open_outbox(config, name)
    if not isinstance(outbox, SqlOutbox):
        return ()
    with closing(outbox):
        return outbox.purged_keys()


def open_installer(config: Config, name: str) -> Installer:
    """Return the installer of a journal."""
    factories, target = _resolve(config, name)
    return factories.installer(target)


def open_health(config: Config, name: str, heads: HeadsView | None = None) -> JournalHealth:
    """Return the read-only health queries of a journal, not yet connected.

    Args:
        heads: the published heads of all shards, which a store without an order needs for its lag.
    """
    factories, target = _resolve(config, name)
    return factories.health(target, heads or NoHeads())


def open_outbox(config: Config, name: str) -> Outbox | None:
    """Return the purger of a journal's outbox or retained WAL; None if nothing is to be purged."""
    factories, target = _resolve(config, name)
    return factories.outbox(target)


def open_verify_source(
    config: Config,
    name: str,
    cursor: Cursor | None,
    heads: Callable[[], HeadsView],
    *,
    contents: bool = False,
) -> VerifySource:
    """Take a snapshot of a journal, in which `cursor` decides which rows count as published.

    Args:
        heads: opens the published heads of all shards; called only for a store without an order.
        contents: whether rows come with the digests of their content.
    """
    factories, target = _resolve(config, name)
    needs_heads = cursor is not None and target.journal.strategy == "watermark"
    limit = config.relay.max_payload_bytes if contents else None
    options = VerifyOptions(cursor, limit, heads() if needs_heads else None)
    return factories.verify_source(target, options)


def _resolve(config: Config, name: str) -> tuple[Factories, Target]:
    """Load a journal's backend; raise `SetupError` if its extra is not installed."""
    journal = config.journals[name]
    backend = backend_of(journal.read_url())
    for module in backend.drivers(journal):
        require_driver(module, backend.extra)
    if journal.strategy == "counter":  # the same SQL on every database
        backend = generic.BACKEND
    return backend.factories(journal), Target(config.app, name, journal)


def _by_scheme(scheme: str) -> Backend | None:
    return next((backend for backend in _BACKENDS if scheme in backend.schemes), None)


def _is_generic(url: str) -> bool:
    # A known database with an unsupported driver, such as `+asyncpg`, is refused.
    dialect = url.partition("://")[0].lower().partition("+")[0]
    return _by_scheme(dialect) is None and has_dialect(url)
