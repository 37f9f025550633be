"""Read and describe the report of a journal's clean-up."""

from contextlib import closing

from bridge.admin.context import JournalContext
from bridge.admin.text import age
from bridge.core.clean_up import CleanUpReport
from bridge.core.plurals import count_of
from bridge.journals.ports.outbox_table import REPORT_KEY
from bridge.journals.registry import open_outbox_table

__all__ = ["clean_up_report", "clean_up_text"]


def clean_up_report(context: JournalContext) -> CleanUpReport | None:
    """Return the report that the relays have stored; None without a clean-up."""
    if not context.journal.cleans_up:
        return None
    with closing(open_outbox_table(context.config, context.name)) as table:
        return CleanUpReport.parse(table.stored(REPORT_KEY))


def clean_up_text(report: CleanUpReport, now_ms: int) -> str:
    """Format a report as one line."""
    reasons = ", ".join(f"{count:,} {reason}" for reason, count in report.kept.items())
    kept = f"{sum(report.kept.values()):,} kept ({reasons})" if reasons else "none kept"
    at_ms = report.succeeded_at_ms
    success = f"last success {age((now_ms - at_ms) / 1000)} ago" if at_ms else "no success yet"
    error = f"; {report.error} → {report.hint}" if report.error else ""
    counts = {"deleted": report.deleted, "marked": report.marked}
    done = ", ".join(f"{count_of(count, 'row')} {how}" for how, count in counts.items() if count)
    return f"{done or 'no row changed'}, {kept}, {success}{error}"
