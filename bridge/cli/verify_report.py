"""What ``bridge verify`` shows: how far it is, and what it has found."""

import time
from typing import TYPE_CHECKING, Final

from bridge.cli.progress import ProgressLine, progress_of

if TYPE_CHECKING:
    from bridge.ops.verify.report import Report

__all__ = ["ADVICE", "VerifyProgress", "not_compared_text", "report_text"]

_LINE_S: Final = 10.0

ADVICE: Final = {
    "missing": "a topic or its records were deleted, or the journal was restored or written past "
    "the relay: see `bridge check --connect`; `bridge cursors reanchor` publishes what is missing",
    "duplicated": "somebody else writes to the topic, or the cursor topic was lost: look at the "
    "records' headers before a projection counts them twice",
    "inverted": "consumers that drop numbers below the last one lose these events: see the "
    "records' headers for who wrote them",
    "unexpected": "somebody else writes to the topic, or the journal was restored to a time "
    "before these records (then run `bridge cursors reanchor`): take write rights from all but the "
    "relay",
    "changed": "the row was rewritten after it was published, or copied wrongly, or the journal "
    "was restored; consumers have the record's version. If the application rewrites rows on "
    "purpose, use --keys-only",
    "repeated_key": "only one of the rows can be that event: include the column that tells them "
    "apart in `columns.persistence_id`, or give the others new sequence numbers",
}
"""What to do about each kind of difference."""


class VerifyProgress(ProgressLine):
    """Shows the steps of a comparison, each with its own rate and remaining time."""

    def __init__(self) -> None:
        super().__init__(_LINE_S)
        self._doing = ""
        self._since_s = 0.0

    def step(self, doing: str, done: int, of: int) -> None:
        """The meter of a comparison."""
        now_s = time.monotonic()
        if doing != self._doing:
            self._doing, self._since_s = doing, now_s
        self.show(lambda: progress_of(doing, done, of, now_s - self._since_s))


def report_text(report: "Report") -> str:
    """All that a comparison has found, for people."""
    from bridge.ops.verify.report import FindingKind  # noqa: PLC0415 - slow, as all of its package

    share = f", one of {report.shares} shares" if report.shares > 1 else ""
    counts = f"{report.rows} rows, {report.records} records in its topics"
    lines = [f"journal {report.journal}{share}: {counts}", ""]
    width = max(len(kind.key) for kind in FindingKind)
    lines += [f"  {k.label:<{width}}  {report.count(k):>10}  {k.meaning}" for k in FindingKind]
    for kind in FindingKind:
        if report.count(kind):
            shown = report.examples(kind)
            lines += ["", f"{kind.label} (the first {len(shown)} of {report.count(kind)}):"]
            lines += [f"  {example}" for example in shown]
            if kind.fault:
                lines.append(f"  → {ADVICE[kind.key]}")
    return "\n".join([*lines, "", _verdict(report)])


def not_compared_text(report: "Report") -> str:
    """Return the end of a line that names what was not compared; empty if everything was."""
    parts = [f"{count:,} {kind.label}" for kind, count in report.not_compared.items()]
    if report.shares > 1:
        parts.append(f"{report.shares - 1} of {report.shares} sample buckets")
    elif not report.shares:
        parts.append("older events")
    if report.keys_only:
        parts.append("payloads, types and times")
    return f"; not compared: {', '.join(parts)}" if parts else ""


def _verdict(report: "Report") -> str:
    if not report.clean:
        verdict = "journal and topics differ"
    elif report.complete:
        verdict = "journal and topics agree"
    elif report.keys_only:
        verdict = "no difference in keys and order"
    elif report.compared:
        verdict = f"journal and topics agree in the {report.compared:,} records that were compared"
    else:
        verdict = "no record was compared"
    return verdict + not_compared_text(report)
