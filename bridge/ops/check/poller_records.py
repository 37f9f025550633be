"""Compare a configuration with the records that the table's poller has sent."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from bridge.admin.check_result import CheckResult
from bridge.admin.context import JournalContext
from bridge.adopt.configured import can_be_compared, poller_evidence
from bridge.adopt.learning.evidence import Evidence
from bridge.adopt.learning.proof import prove
from bridge.adopt.learning.sources import MAJORITY
from bridge.config.journal import Journal
from bridge.core.plurals import count_of
from bridge.errors import BridgeError

__all__ = ["check_poller_records"]

_HINT: Final = (
    "correct the configuration; `bridge discover` proposes one from these records. If consumers do "
    "not depend on that, add `accept_risks: [changed-records]` to the journal"
)
_REPEAT_HINT: Final = (
    "if the poller keeps a last id or time, set `columns.sent: false`, and run `bridge cut-over` "
    "before the first relay; otherwise name its mark in `columns.sent`"
)
_CUT_OVER_HINT: Final = "run `bridge cut-over` after `bridge init`, and before the first relay"


def check_poller_records(context: JournalContext) -> Iterator[CheckResult]:
    """Yield a result for each topic with a poller's records, until bridge has published."""
    evidence = None
    with suppress(BridgeError):  # the other checks report what fails
        if can_be_compared(context.config, context.name) and not context.cursors():
            evidence = poller_evidence(context, searches_others=True)
    if evidence is None:
        return
    about = f"journal {context.name}"
    for proof in prove(context.config, context.name, evidence):
        if proof.difference and "changed-records" in context.journal.accept_risks:
            yield CheckResult("note", about, str(proof))
        elif proof.difference:
            yield CheckResult("error", about, str(proof), _HINT, code="risk-refused")
        else:
            yield CheckResult("ok", about, str(proof))
    if repeated := _repeated_rows(context.journal, evidence):
        rows = count_of(repeated, "row")
        what = f"the relay would publish at least {rows} again that the poller has sent"
        hint = _CUT_OVER_HINT if context.journal.replaces_poller_without_mark else _REPEAT_HINT
        yield CheckResult("warning", about, what, hint)


def _repeated_rows(journal: Journal, evidence: Evidence) -> int:
    """Count the rows with a record that are neither marked nor deleted; 0 if they are only a few.

    A running poller always has some rows that it has sent and not yet marked.
    """
    rows = {pair.row_number: pair.row for pair in evidence.pairs}
    mark = journal.effective_layout.sent
    kept = [row for number, row in rows.items() if number not in evidence.deleted]
    if mark is not None:
        kept = [row for row in kept if not mark.matches(row.get(mark.column))]
    has_backfill = journal.start != "now"
    return len(kept) if has_backfill and len(kept) > MAJORITY * len(rows) else 0
