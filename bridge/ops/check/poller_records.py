"""Compare a configuration with the records that the table's poller has sent."""

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from bridge.admin.check_result import CheckResult
from bridge.admin.context import JournalContext
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.discover.sample import encoded_rows
from bridge.adopt.discover.tables import TableFacts
from bridge.adopt.learning.evidence import Evidence, SeenRows, TopicSearch
from bridge.adopt.learning.proof import prove
from bridge.adopt.learning.sources import MAJORITY
from bridge.adopt.learning.topic_survey import TopicSurvey
from bridge.config.journal import Journal
from bridge.errors import BridgeError

__all__ = ["check_poller_records"]

_SEARCH_LIMIT_S: Final = 10.0
_HINT: Final = (
    "if consumers depend on that, correct the configuration; `bridge discover` proposes one from "
    "these records, and marks what it cannot state"
)
_REPEAT_HINT: Final = (
    "if the poller keeps a last id or time, set `columns.sent: false`, and run `bridge cut-over` "
    "before the first relay; otherwise name its mark in `columns.sent`"
)


def check_poller_records(context: JournalContext) -> Iterator[CheckResult]:
    """Yield a result for each topic with a poller's records, until bridge has published.

    A difference is only a warning, because it may be intended.
    """
    evidence = None
    with suppress(BridgeError):  # the other checks report what fails
        if _can_be_compared(context) and not context.cursors():
            evidence = _evidence(context)
    if evidence is None:
        return
    about = f"journal {context.name}"
    for proof in prove(context.config, context.name, evidence):
        if proof.difference:
            yield CheckResult("warning", about, str(proof), _HINT)
        else:
            yield CheckResult("ok", about, str(proof))
    if repeated := _repeated_rows(context.journal, evidence):
        what = f"the relay would publish at least {repeated} rows again that the poller has sent"
        yield CheckResult("warning", about, what, _REPEAT_HINT)


def _repeated_rows(journal: Journal, evidence: Evidence) -> int:
    """Count the rows with a record that are neither marked nor deleted; 0 if they are only a few.

    A running poller always has some rows that it has sent and not yet marked.
    """
    rows = {pair.row_number: pair.row for pair in evidence.pairs}
    mark = journal.effective_layout.sent
    kept = [row for number, row in rows.items() if number not in evidence.deleted]
    if mark is not None:
        kept = [row for row in kept if not re.match(mark.pattern, str(row.get(mark.column)))]
    has_backfill = journal.start != "now"
    return len(kept) if has_backfill and len(kept) > MAJORITY * len(rows) else 0


def _can_be_compared(context: JournalContext) -> bool:
    """`bridge cut-over` compares Debezium's records, and Avro would need the schema registry."""
    journal, records = context.journal, context.config.records_of(context.name)
    is_one_table = not (journal.has_many_tables or journal.message_prefix)
    is_outbox = is_one_table and not journal.effective_layout.is_event_store
    return is_outbox and records.format in ("raw", "json")


def _evidence(context: JournalContext) -> Evidence | None:
    journal, layout = context.journal, context.journal.effective_layout
    database = DatabaseSurvey(journal.connection_url)
    table = _table(database, context)
    if table is None or not {*layout.names} <= table.columns.keys():
        return None
    rows = SeenRows(database, database.sampled(table), layout)
    rows.refresh()
    rows.add_rare_kinds()
    topics = TopicSurvey(context.brokers.settings)
    encoded = encoded_rows(context.config, context.name, table, rows.table.rows, {})
    configured = {record.topic for row in encoded for record in row.records}
    # Without `columns.sent`, the journal has topics of its own, as in a trial beside the poller.
    if not encoded or not (journal.replaces_poller or configured & topics.partitions.keys()):
        return None
    payload = None if layout.payload == layout.identity else layout.payload
    search = TopicSearch(topics, rows, payload, _SEARCH_LIMIT_S)
    evidence = search.run(configured, searches_others=False)
    if journal.replaces_poller and not evidence.pairs:
        return search.run((), searches_others=True)
    return evidence


def _table(database: DatabaseSurvey, context: JournalContext) -> TableFacts | None:
    journal = context.journal
    schema = journal.schema_name or ("public" if database.dialect == "postgresql" else "")
    found = (table for table in database.tables() if table.name == journal.table)
    return next((table for table in found if table.schema == schema), None)
