"""Collect the open reports of lost events, for the metric, `status`, `verify` and `reanchor`."""

from collections.abc import Iterable
from contextlib import closing
from datetime import UTC, datetime

from bridge.admin.context import JournalContext
from bridge.config import Journal
from bridge.core.model.losses import LossCause, Losses
from bridge.errors import OperatorError
from bridge.journals.ports.health import JournalHealth
from bridge.journals.ports.losses import RecordsLosses
from bridge.records.lost_events import LostEvents, is_acknowledged, noted_losses
from bridge.records.parked_codec import ParkedLedger

__all__ = [
    "describe_loss",
    "describe_losses",
    "known_losses",
    "loss_hint",
    "losses_in_database",
    "losses_json",
    "open_losses",
    "require_no_losses",
]


def known_losses(context: JournalContext, ledger: ParkedLedger) -> Losses:
    """Return `open_losses`, with a connection of its own; raises `BridgeError`."""
    if not context.journal.capabilities.has_commit_order:
        return open_losses(ledger, {})
    with closing(context.open_health()) as health:
        return open_losses(ledger, losses_in_database(context.journal, health))


def losses_in_database(journal: Journal, health: JournalHealth) -> Losses:
    """Return the losses that `bridge_state` records; raises `BridgeError`."""
    has_trigger = not journal.capabilities.reads_log
    if has_trigger and journal.install not in ("outbox", "columns"):
        return {}
    if not isinstance(health, RecordsLosses):
        return {}
    recorded = health.recorded_losses(has_trigger=has_trigger)
    return {cause: recorded[cause.key] for cause in LossCause if cause.key in recorded}


def open_losses(ledger: ParkedLedger, in_database: Losses) -> Losses:
    """Return the reported losses that no operator has acknowledged since."""
    reports = [*noted_losses(ledger.notes).items(), *in_database.items()]
    reports += [
        (LossCause.DISCARDED, discard.requested_at_ms) for discard in ledger.discarded.values()
    ]
    if lost := LostEvents.from_notes(ledger.notes):
        reports.append((LossCause.DATABASE, lost.at_ms))
    latest = dict(sorted(reports, key=lambda report: report[1] or 0))
    return {c: at_ms for c, at_ms in latest.items() if not is_acknowledged(c, at_ms, ledger.notes)}


def require_no_losses(journal: str, losses: Losses) -> None:
    """Raise `OperatorError` while a report is open, so that scripts notice it."""
    if losses:
        raise OperatorError(
            f"journal {journal}: a loss was reported: {'; '.join(describe_losses(losses))}",
            loss_hint(journal, losses),
            code="loss-reported",
        )


def loss_hint(journal: str, causes: Iterable[LossCause]) -> str:
    """Return what an operator does about these reports."""
    command = " ".join(["bridge acknowledge --journal", journal, *(cause.key for cause in causes)])
    return f"follow the runbook of BridgeLossReported, then run `{command}`"


def losses_json(losses: Losses) -> dict[str, int | None]:
    """Return the time of each cause's latest report, by its key."""
    return {cause.key: at_ms for cause, at_ms in losses.items()}


def describe_loss(cause: LossCause, at_ms: int | None) -> str:
    """Return a phrase that names the events, with the time of the latest report."""
    if at_ms is None:
        return cause.meaning
    return f"{cause.meaning} ({datetime.fromtimestamp(at_ms / 1000, UTC):%Y-%m-%d %H:%M} UTC)"


def describe_losses(losses: Losses) -> list[str]:
    """Return a phrase for each cause, which can follow "not compared"."""
    return [describe_loss(*loss) for loss in losses.items()]
