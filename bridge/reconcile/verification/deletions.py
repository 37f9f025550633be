"""Count the events that a store without an order has deleted, and no relay has published."""

from contextlib import closing

from bridge.admin.context import JournalContext
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import persistence_id_bytes
from bridge.journals.ports.heads import ListsEntities
from bridge.kafka.factory import published_heads
from bridge.reconcile.report import Example
from bridge.reconcile.verification.report import FindingKind, Report
from bridge.reconcile.verification.selection import Selection

__all__ = ["add_unpublished_deletions"]


def add_unpublished_deletions(
    context: JournalContext, selection: Selection, report: Report
) -> None:
    """Add them to the report; raises `BridgeError`.

    They are no difference yet: a running relay may have read them, or a change feed may hold them.
    Once a relay passes them instead, it reports the loss.
    """
    if context.journal.capabilities.has_commit_order:
        return
    positions = [committed.cursor.position for committed in context.cursors()]
    has_baseline = bool(positions) and all(
        isinstance(position, WatermarkPosition) and position.has_baseline for position in positions
    )
    heads = published_heads(context.config, context.name, context.topics)
    with closing(context.open_health(heads)) as health:
        if not isinstance(health, ListsEntities):
            return
        deleted = health.unpublished_deletions(has_heads=bool(positions), has_baseline=has_baseline)
        for pid, first, last in deleted:
            if selection.holds(persistence_id_bytes(pid)):
                example = Example(None, None, None, pid, first, f"deleted up to {last}")
                report.add(FindingKind.DELETED_UNPUBLISHED, example, count=last - first + 1)
