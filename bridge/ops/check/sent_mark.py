"""Detect a `columns.sent` whose values are not those that the poller writes."""

import json
from collections.abc import Iterator
from contextlib import closing

from bridge.admin.check_result import CheckResult
from bridge.admin.context import JournalContext
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.discover.poller import missed_sent_values
from bridge.journals.registry import open_outbox_table

__all__ = ["check_sent_values"]


def check_sent_values(context: JournalContext) -> Iterator[CheckResult]:
    """Warn before the first start if no row has the mark, but some have a value that means sent."""
    journal = context.journal
    mark = journal.effective_layout.sent
    if mark is None or not mark.values or journal.has_many_tables:
        return
    survey = DatabaseSurvey(journal.connection_url)
    schema = journal.schema_name or ("public" if survey.dialect == "postgresql" else "")
    missed = missed_sent_values(mark, survey.statuses(schema, journal.table, mark.column))
    if not missed:
        return
    with closing(open_outbox_table(context.config, context.name)) as table:
        if table.has_had_cursor() or table.marks().sent:
            return
    what = (
        f"`columns.sent` matches no row, but {mark.column} holds {', '.join(missed)}: "
        "the relay would publish these rows again"
    )
    setting = json.dumps({mark.column: missed}, ensure_ascii=False)
    hint = (
        "if the poller has sent them, stop it, run `bridge uninstall --drop-events`, "
        f"set `sent: {setting}`, and run `bridge init`"
    )
    yield CheckResult("warning", f"journal {context.name}", what, hint)
