"""Configuration of a journal in a store without an order → its adapters."""

from collections.abc import Mapping
from importlib import import_module
from types import ModuleType
from typing import Final, Protocol

from bridge.config import Config, Journal
from bridge.core.model.sharding import Shard
from bridge.core.watermark.planner import WatermarkSettings
from bridge.drivers.extras import require_driver
from bridge.journals.ports.journal import Installer, PageLimits
from bridge.journals.watermark.health import SampledStore
from bridge.journals.watermark.journal import WatermarkJournal
from bridge.journals.watermark.store import HeadsView

__all__ = ["StoreKind", "open_unordered", "store_kind", "store_module"]

_KINDS: Final[Mapping[str, str]] = {
    "cassandra": "bridge.journals.cassandra.factory",
    "dynamodb": "bridge.journals.dynamodb.factory",
    "mongodb": "bridge.journals.mongodb.factory",
    "s3": "bridge.journals.s3.factory",
}
"""Database → the module that is its `StoreKind`; by name, for each driver is an extra."""

_PAID_PERIOD_MS: Final = 500
"""Between two looks at an index where each of them is paid for, also while nothing is written."""


class StoreKind(Protocol):
    """Makes the adapters of one kind of store; `relay` is (app, journal). None is connected yet."""

    def open_store(self, relay: tuple[str, str], journal: Journal, shard: int) -> SampledStore:
        """The store as one shard reads it."""

    def open_installer(self, relay: tuple[str, str], journal: Journal) -> Installer:
        """Its installer."""


def store_kind(journal: Journal) -> StoreKind:
    """The kind of store that a journal is in; its driver is loaded now."""
    return store_module(journal, _KINDS)


def store_module(journal: Journal, modules: Mapping[str, str]) -> ModuleType:
    """Load the one of some modules that is for a journal's database.

    Raises:
        SetupError: its driver is not installed.
    """
    require_driver(journal.database)
    return import_module(modules[journal.database])


def open_unordered(
    config: Config, name: str, limits: PageLimits, shard: int, heads: HeadsView
) -> WatermarkJournal:
    """See :func:`bridge.journals.registry.open_journal`."""
    journal = config.journals[name]
    store = store_kind(journal).open_store((config.app, name), journal, shard)
    owned = Shard(shard, config.relay.shards)
    return WatermarkJournal(store, heads, limits, _looks(journal), owned)


def _looks(journal: Journal) -> WatermarkSettings:
    given = journal.watermark
    usual_ms = _PAID_PERIOD_MS if journal.database == "s3" else WatermarkSettings().index_period_ms
    return WatermarkSettings(
        delay_ms=given.eventual_consistency_delay_ms,
        backtrack_window_ms=given.backtrack_window_ms,
        backtrack_period_ms=given.backtrack_period_ms,
        reconcile_period_ms=given.reconcile_period_ms,
        hole_timeout_ms=given.hole_timeout_ms,
        sweep_share=given.sweep_percent / 100,
        index_period_ms=usual_ms if given.index_period_ms is None else given.index_period_ms,
    )
