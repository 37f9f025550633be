"""Open a journal's adapters. Only this module knows the packages of the backends."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from dataclasses import replace
from importlib import import_module
from typing import Any, Final

from bridge.config import Config
from bridge.config.backends.known import backend_of, register, url_problem
from bridge.core.model.cursor import Cursor
from bridge.core.model.paging import PageLimits
from bridge.core.model.rows import RowKey
from bridge.core.model.sharding import Shard
from bridge.drivers.extras import require_driver
from bridge.errors import SetupError
from bridge.journals.ports.backend import Factories, ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView, NoHeads
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.inserts import LoggedInserts
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.outbox import KeyedOutbox, Outbox
from bridge.journals.ports.outbox_table import OutboxTable
from bridge.journals.ports.verify import VerifySource
from bridge.journals.shared.factories import SqlFactories
from bridge.journals.trigger.purge import SqlOutbox
from bridge.journals.trigger.purged_keys import ReaderWithPurgedKeys
from bridge.journals.trigger.renumbering import (
    RenumberedOutbox,
    RenumberedReader,
    RenumberedSource,
    Renumbering,
)

__all__ = [
    "backend_of",
    "open_binlog_inserts",
    "open_health",
    "open_installer",
    "open_journal",
    "open_outbox",
    "open_outbox_state",
    "open_outbox_table",
    "open_verify_source",
    "purged_keys",
    "register",
    "renumbering_of",
    "trigger_numbers_events",
    "url_problem",
]

_FACTORIES: Final[Mapping[str, str]] = {
    "postgresql": "bridge.journals.postgres.polling.factory",
    "mysql": "bridge.journals.mysql.polling.factory",
    "sqlite": "bridge.journals.sqlite.factory",
    "generic": "bridge.journals.generic.factory",
    "cassandra": "bridge.journals.cassandra.factory",
    "dynamodb": "bridge.journals.dynamodb.factory",
    "mongodb": "bridge.journals.mongodb.factory",
    "s3": "bridge.journals.s3.factory",
}
"""The module of each backend's `Factories`. It loads the driver, so it is imported on first use."""

_FACTORIES_OF_ORDERING: Final[Mapping[str, str]] = {
    "wal": "bridge.journals.postgres.wal.factory",
    "binlog": "bridge.journals.mysql.binlog.factory",
    "counter": _FACTORIES["generic"],  # the same SQL on every database
}


def open_journal(
    config: Config,
    name: str,
    limits: PageLimits,
    shard: int = 0,
    *,
    writes_checkpoint: bool = True,
    heads: HeadsView | None = None,
    only: Shard | None = None,
    needs_old_rows: bool = True,
) -> JournalReader:
    """Return the reader of one shard of a journal, not yet connected.

    Args:
        writes_checkpoint: whether `attach` writes the relay's purge checkpoint. Without a cursor
            that resets the checkpoint, after which a cursor that needs purged rows would be
            accepted. So a caller that only inspects the journal must pass False.
        heads: the shard's published heads, which a store without an order needs to read events.
        only: the caller drops the rows of all other shards, so the reader may leave them out.
        needs_old_rows: a first start at the beginning is refused if `bridge init` has not kept the
            rows from before it.
    """
    factories, target = _resolve(config, name)
    owned = Shard(shard, config.relay.shards)
    interval_s = config.relay.poll_interval_ms / 1000
    options = ReaderOptions(
        limits, owned, writes_checkpoint, heads or NoHeads(), only, interval_s, needs_old_rows
    )
    reader = factories.reader(target, options)
    if target.purges_outbox:
        reader = ReaderWithPurgedKeys(reader, lambda: purged_keys(config, name))
    if trigger_numbers_events(config, name):
        reader = RenumberedReader(reader, lambda: renumbering_of(config, name))
    return reader


def trigger_numbers_events(config: Config, name: str) -> bool:
    """Return whether a journal's events get their sequence numbers from bridge's trigger."""
    journal = config.journals[name]
    return journal.install == "outbox" and journal.effective_layout.sequence_nr is None


def open_outbox_state(config: Config, name: str) -> SqlOutbox[Any] | None:
    """Return the state of a trigger's outbox, even if it is never purged; None without one."""
    factories, target = _resolve(config, name)
    if target.journal.install != "outbox":
        return None
    purged = target.journal.model_copy(update={"outbox_retention_ms": 0})
    outbox = factories.outbox(replace(target, journal=purged))
    return outbox if isinstance(outbox, SqlOutbox) else None


def renumbering_of(config: Config, name: str) -> Renumbering | None:
    """Return how a re-anchoring has mapped the trigger's sequence numbers; None if none has."""
    if not trigger_numbers_events(config, name) or not (state := open_outbox_state(config, name)):
        return None
    with closing(state):
        return state.renumbering()


def purged_keys(config: Config, name: str) -> Sequence[RowKey]:
    """Return the keys of the events that were purged from the journal's outbox last."""
    factories, target = _resolve(config, name)
    outbox = factories.outbox(target)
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
    outbox = factories.outbox(target)
    if not isinstance(outbox, KeyedOutbox) or not trigger_numbers_events(config, name):
        return outbox
    return RenumberedOutbox(outbox, lambda: renumbering_of(config, name))


def open_outbox_table(config: Config, name: str) -> OutboxTable:
    """Return the application's table, not yet connected; raise `SetupError` if it is no outbox."""
    factories, target = _resolve(config, name)
    table = factories.outbox_table(target) if isinstance(factories, SqlFactories) else None
    if table is None:
        raise SetupError(
            f"journal {name}: `columns.sent` and `delete_after_ms` need PostgreSQL or MySQL",
            "remove them",
            code="unsupported",
        )
    return table


def open_binlog_inserts(url: str, table: str) -> LoggedInserts:
    """Follow any table of MySQL or MariaDB; it need not be a journal's."""
    from bridge.journals.mysql.binlog.inserts import BinlogInserts  # noqa: PLC0415 - loads the driver

    return BinlogInserts(url, table)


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
    needs_heads = cursor is not None and not target.journal.capabilities.has_commit_order
    limit = config.relay.max_payload_bytes if contents else None
    options = VerifyOptions(cursor, limit, heads() if needs_heads else None)
    with ExitStack() as on_failure:
        source = on_failure.enter_context(closing(factories.verify_source(target, options)))
        numbers = renumbering_of(config, name)
        on_failure.pop_all()
    return source if numbers is None else RenumberedSource(source, numbers)


def _resolve(config: Config, name: str) -> tuple[Factories, Target]:
    """Load a journal's backend; raise `SetupError` if its extra is not installed."""
    journal = config.journals[name]
    backend, target = journal.backend, Target(config.app, name, journal)
    for driver in backend.drivers(journal):
        require_driver(driver, backend.extra)
    if backend.factories is not None and journal.ordering != "counter":
        return backend.factories(journal), target
    module = import_module(_FACTORIES_OF_ORDERING.get(journal.ordering) or _FACTORIES[backend.name])
    if journal.is_outbox_from_log:
        return module.OUTBOX_FACTORIES, target
    return getattr(module, "FACTORIES", module), target
