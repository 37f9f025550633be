"""Collect every record that events were given up, so that no comparison claims agreement."""

from contextlib import closing
from datetime import UTC, datetime

from bridge.envelope.given_up import LossCause, Losses, noted_losses
from bridge.envelope.parked_codec import ParkedLedger
from bridge.journals.ports.losses import RecordsLosses
from bridge.ops.context import JournalContext

__all__ = ["describe_losses", "known_losses"]


def known_losses(context: JournalContext, ledger: ParkedLedger) -> Losses:
    """Return the losses that the parked topic and the database record.

    Raises:
        BridgeError: the database cannot be read.
    """
    found: dict[LossCause, int | None] = {**noted_losses(ledger.notes)}
    if ledger.discarded:
        found[LossCause.DISCARDED] = max(one.requested_at_ms for one in ledger.discarded.values())
    settings = context.journal
    reads_log = settings.capabilities.reads_log
    if not reads_log and settings.install not in ("outbox", "columns"):
        return found
    with closing(context.open_health()) as health:
        if not isinstance(health, RecordsLosses):
            return found
        recorded = health.recorded_losses(has_trigger=not reads_log)
    return found | {cause: recorded[cause.key] for cause in LossCause if cause.key in recorded}


def describe_losses(losses: Losses) -> list[str]:
    """Return a phrase for each cause, which can follow "not compared"."""
    return [
        cause.meaning
        if at_ms is None
        else f"{cause.meaning} ({datetime.fromtimestamp(at_ms / 1000, UTC):%Y-%m-%d %H:%M} UTC)"
        for cause, at_ms in losses.items()
    ]
