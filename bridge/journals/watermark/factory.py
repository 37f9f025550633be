"""The adapters that all stores without an order share."""

from collections.abc import Callable
from dataclasses import dataclass

from bridge.config.journal import Watermark
from bridge.core.watermark.planner import WatermarkSettings
from bridge.journals.ports.backend import ReaderOptions, Target, VerifyOptions
from bridge.journals.ports.heads import HeadsView
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.journal import Installer, JournalReader
from bridge.journals.ports.verify import VerifySource
from bridge.journals.watermark.health import SampledStore, UnorderedHealth
from bridge.journals.watermark.journal import WatermarkJournal

__all__ = ["WatermarkFactories"]


@dataclass(frozen=True)
class WatermarkFactories:
    """The `Factories` of a store without an order, built from its three own parts.

    Attributes:
        new_store: creates the store for a shard.
        new_source: creates the verify source from the published heads and the payload limit.
        index_period_ms: the default of ``watermark.index_period_ms``.
    """

    new_store: Callable[[Target, int], SampledStore]
    new_installer: Callable[[Target], Installer]
    new_source: Callable[[Target, HeadsView | None, int | None], VerifySource]
    index_period_ms: int = WatermarkSettings().index_period_ms

    def reader(self, target: Target, options: ReaderOptions) -> JournalReader:
        store = self.new_store(target, options.shard.number)
        settings = self.settings(target.journal.watermark)
        return WatermarkJournal(store, options.heads, options.limits, settings, options.shard)

    def installer(self, target: Target) -> Installer:
        return self.new_installer(target)

    def health(self, target: Target, heads: HeadsView) -> JournalHealth:
        return UnorderedHealth(self.new_store(target, 0), heads)

    def outbox(self, _: Target) -> None:
        return None

    def verify_source(self, target: Target, options: VerifyOptions) -> VerifySource:
        return self.new_source(target, options.heads, options.max_payload_bytes)

    def settings(self, given: Watermark) -> WatermarkSettings:
        """Convert the configuration's ``watermark`` section to the planner's settings."""
        period_ms = given.index_period_ms
        return WatermarkSettings(
            delay_ms=given.eventual_consistency_delay_ms,
            backtrack_window_ms=given.backtrack_window_ms,
            backtrack_period_ms=given.backtrack_period_ms,
            reconcile_period_ms=given.reconcile_period_ms,
            hole_timeout_ms=given.hole_timeout_ms,
            sweep_share=given.sweep_percent / 100,
            index_period_ms=self.index_period_ms if period_ms is None else period_ms,
        )
