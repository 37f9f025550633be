"""Decide whether a cut-over replaces a poller or a Debezium connector."""

from collections.abc import Collection, Mapping

from bridge.admin.context import JournalContext
from bridge.core.model.cursor import Cursor
from bridge.kafka.consume.tail import last_records
from bridge.reconcile.journal_rows import rows_from
from bridge.reconcile.topics import journal_topics
from bridge.records.cut_over import POLLER_NOTE, CutOver, is_connector_record

__all__ = ["is_from_poller", "named_topics"]


def named_topics(context: JournalContext, start: Cursor) -> set[str] | None:
    """Return the topics that the rows name; None if `topics.name` identifies them."""
    names = context.names
    if not names.is_known_by_use_alone:
        return None
    return {topic for row, _ in rows_from(context, start) for topic in names.of_tags(row.tags)}


def is_from_poller(
    context: JournalContext, notes: Mapping[str, bytes], named: Collection[str] | None
) -> bool:
    """Decide for a journal with ``columns.sent: false``; raises `BridgeError`.

    Args:
        notes: those of the journal's ledger.
        named: the result of `named_topics`.
    """
    if CutOver.from_notes(notes) is not None:  # the last records may be the relay's by now
        return POLLER_NOTE in notes
    has_format = context.config.records_of(context.name).format == "debezium"
    if context.journal.layout != "debezium-outbox" and not has_format:
        return True
    # Many pollers read a table with Debezium's columns, so the records decide.
    topics = context.topics.facts(journal_topics(context, named))
    records = last_records(context.brokers.settings, topics.values())
    from_connector = {is_connector_record(record.headers) for record in records}
    return from_connector == {False}
