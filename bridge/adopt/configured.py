"""Compare a finished configuration with its table's rows, and with the poller's records.

`bridge init`, `bridge check` and a relay's first start apply here what `bridge discover` knows.
"""

from contextlib import closing
from dataclasses import replace
from typing import Final

from bridge.admin.context import JournalContext
from bridge.adopt.discover.database import DatabaseSurvey
from bridge.adopt.discover.sample import encoded_rows
from bridge.adopt.discover.tables import TableFacts
from bridge.adopt.discover.unfit_rows import held_rows, row_risks
from bridge.adopt.learning.evidence import MIN_WHOLE_PAIRS, Evidence, SeenRows, TopicSearch
from bridge.adopt.learning.proof import prove
from bridge.adopt.learning.topic_survey import TopicSurvey
from bridge.clock import wall_clock_ms
from bridge.config import Config, Journal
from bridge.journals.ports.risks import Risk
from bridge.journals.registry import open_outbox_table
from bridge.relay.risks import is_new, unaccepted
from bridge.relay.take_over import require_no_overtaken_rows

__all__ = ["can_be_compared", "poller_evidence", "record_risks", "surveyed_table", "table_risks"]

_SEARCH_LIMIT_S: Final = 10.0

_SLOW_COMMIT_MS: Final = 60_000
"""A transaction that is open at the poller's last poll leaves an unsent row before a sent one."""


def table_risks(config: Config, name: str) -> list[Risk]:
    """Return the unaccepted risks in the rows of an outbox table that is not set up yet.

    Raises:
        OperatorError: a row would follow newer events of its key.
        BridgeError: the database cannot be read.
    """
    journal = config.journals[name]
    if not (_is_one_outbox(journal) and is_new(config, name)):
        return []
    database, layout = DatabaseSurvey(journal.connection_url), journal.effective_layout
    if (table := surveyed_table(database, journal)) is None:  # the installer says what it lacks
        return []
    table = replace(table, rows=tuple(database.newest_rows(table, layout)))
    risks = row_risks(table, layout, wall_clock_ms())
    if journal.replaces_poller and journal.start == "beginning":
        held = _passed_over_rows(config, name) or held_rows(table, layout.sent)
        risks += [held] if held else []
    return unaccepted(config, name, risks)


def record_risks(config: Config, name: str) -> list[Risk]:
    """Return the unaccepted risk that a first start changes what the poller's consumers get."""
    context = JournalContext(config, name)
    if "changed-records" in context.journal.accept_risks or not can_be_compared(config, name):
        return []
    if (evidence := poller_evidence(context, searches_others=False)) is None:
        return []
    # The poller has stopped, so a waiting row only resembles an older record.
    if mark := context.journal.effective_layout.sent:
        pairs = [pair for pair in evidence.pairs if mark.matches(pair.row[mark.column])]
    else:
        rows = {pair.row_number for pair in evidence.pairs}
        pairs = list(evidence.pairs) if len(rows) >= MIN_WHOLE_PAIRS else []

    # The relay has its own rule for keys that move.
    proofs = prove(config, name, replace(evidence, pairs=pairs), partitions=False)
    if not (failed := [proof for proof in proofs if proof.difference]):
        return []
    what = f"consumers would get other records: only {'; '.join(one.counts for one in failed)}"
    remedy = (
        "`bridge check --connect` shows the first difference. Correct the configuration, and run "
        "`bridge uninstall --drop-events` and `bridge init`"
    )
    return [Risk("changed-records", what, remedy)]


def can_be_compared(config: Config, name: str) -> bool:
    """`bridge cut-over` compares Debezium's records, and Avro would need the schema registry."""
    is_plain = config.records_of(name).format in ("raw", "json")
    return is_plain and _is_one_outbox(config.journals[name])


def poller_evidence(context: JournalContext, *, searches_others: bool) -> Evidence | None:
    """Pair the table's newest rows with records; None if there can be none. Raises `BridgeError`.

    Args:
        searches_others: look in all topics if the configured ones have no record of a row.
    """
    journal, layout = context.journal, context.journal.effective_layout
    database = DatabaseSurvey(journal.connection_url)
    if (table := surveyed_table(database, journal)) is None:
        return None
    rows = SeenRows(database, table, layout)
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
    if not searches_others or evidence.pairs or not journal.replaces_poller:
        return evidence
    # Unsent rows have no record anywhere, and could only resemble those of another service.
    mark = layout.sent
    has_sent_rows = mark and any(mark.matches(row.get(mark.column)) for row in rows.table.rows)
    has_unused_topics = not configured.issubset(evidence.unexplained)
    if has_sent_rows or has_unused_topics:
        return search.run((), searches_others=True)
    return evidence


def surveyed_table(database: DatabaseSurvey, journal: Journal) -> TableFacts | None:
    """Return a journal's table with a few rows; None unless it has the configured columns."""
    schema = journal.schema_name or ("public" if database.dialect == "postgresql" else "")
    for table in database.tables():
        has_columns = {*journal.effective_layout.stored_names} <= table.columns.keys()
        if (table.schema, table.name) == (schema, journal.table) and has_columns:
            return database.sampled(table)
    return None


def _is_one_outbox(journal: Journal) -> bool:
    is_one_table = not (journal.has_many_tables or journal.message_prefix)
    is_surveyed = journal.backend.name in ("postgresql", "mysql", "sqlite")
    return is_surveyed and is_one_table and not journal.effective_layout.is_event_store


def _passed_over_rows(config: Config, name: str) -> Risk | None:
    layout = config.journals[name].effective_layout
    if layout.sent is None:
        return None
    with closing(open_outbox_table(config, name)) as table:
        marks = table.marks()
        if marks.oldest_unsent is None or marks.oldest_unsent >= marks.newest:
            return None
        require_no_overtaken_rows(name, table, layout.sent, "then run `bridge init` again")
    if marks.oldest_unsent_ms and marks.newest_ms - marks.oldest_unsent_ms <= _SLOW_COMMIT_MS:
        return None
    what = (
        "the poller has passed over rows: some unsent ones are older than a sent one. It may have "
        "given them up, but bridge would publish them"
    )
    remedy = (
        f"look at the oldest rows without the mark in {layout.sent.column}, and mark those that "
        "must stay unsent. The rows of a transaction that has committed since the poller's last "
        "poll merely wait"
    )
    return Risk("held-rows", what, remedy)
