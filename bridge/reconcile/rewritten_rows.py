"""Find the published rows that the repair of a trigger would take for missed ones.

A trigger knows an outbox row by a digest that includes its payload. So in the database, a row that
was migrated or redacted looks like one that the trigger has never seen. Only the topics show which
it is.
"""

from contextlib import closing
from itertools import chain

from bridge.admin.context import JournalContext
from bridge.config import Config
from bridge.core.model.rows import persistence_id_bytes
from bridge.core.plurals import count_of
from bridge.errors import BridgeError
from bridge.journals.ports.risks import Risk
from bridge.journals.registry import open_outbox_table, trigger_numbers_events
from bridge.reconcile.index import NO_TOPIC, Index
from bridge.reconcile.journal_rows import id_column
from bridge.reconcile.loading import CONTENT_COLUMNS, ID_COLUMNS, IndexLoader
from bridge.reconcile.matchers.earlier import match_with_earlier
from bridge.relay.risks import is_new

__all__ = ["repair_risks"]

# Without an event id or a time, any record of the key could be the row's: that is no evidence.
_COUNT_PUBLISHED = """
SELECT count(*) FROM rows JOIN records ON records.rowid = rows.record
WHERE (rows.event_id = records.event_id OR rows.time_ms NOTNULL)
  AND (rows.payload <> records.payload OR ?)
"""

_INSTALL_AGAIN = (
    "stop the writers and the relays, and run `bridge uninstall --drop-events`, `bridge init` and "
    "`bridge cursors reanchor`, which recognises such rows. That gives up the unpublished events "
    "whose rows are deleted"
)
_FROM_BEGINNING = ". Set `start: beginning` before, although that publishes the older rows too"


def repair_risks(config: Config, name: str) -> list[Risk]:
    """Return the unaccepted risk that `bridge init` publishes rows again. It reads the topics."""
    context = JournalContext(config, name)
    journal = context.journal
    if "rewritten-rows" in journal.accept_risks or not trigger_numbers_events(config, name):
        return []
    if not context.open_installer().copies_missed_rows():
        return []

    has_lost_copies = is_new(config, name)
    with Index() as index:
        loader = IndexLoader(context, index, id_column(context))
        if not (topics := _add_rows(context, index, loader)):
            return []
        try:
            loader.add_topics(context.whole_topics(topics), None, with_foreign=False)
            loader.add_dead_letters()
        except BridgeError as e:
            what = f"it is unknown whether the trigger's repair would repeat events: {e.what}"
            return [Risk("rewritten-rows", what, "run `bridge init` where it can read the topics")]
        match_with_earlier(index, by_payload=False)
        [(count,)] = index.select(_COUNT_PUBLISHED, has_lost_copies)
    if not count:
        return []

    cause = "the copy table is gone" if has_lost_copies else "the payload was changed since"
    rows = count_of(count, "published row")
    what = f"the trigger's repair may publish {rows} again, because {cause}"
    remedy = _INSTALL_AGAIN + (_FROM_BEGINNING if journal.start == "now" else "")
    return [Risk("rewritten-rows", what, remedy)]


def _add_rows(context: JournalContext, index: Index, loader: IndexLoader) -> set[str]:
    """Add the rows that no poller has marked as sent, and return their topics."""
    has_times = context.journal.effective_layout.timestamp is not None
    limits, topics = context.config.relay.page_limits.event, set[str]()
    with closing(open_outbox_table(context.config, context.name)) as table:
        for page in table.events(limits, marked=False):
            topics.update(chain.from_iterable(context.names.of_tags(row.tags) for row in page))
            entries = (
                (
                    NO_TOPIC,
                    persistence_id_bytes(row.persistence_id),
                    *loader.content_of(row, row.timestamp_ms if has_times else None),
                    *loader.event_id_of(row),
                )
                for row in page
            )
            index.add("rows", f"topic, pid, {CONTENT_COLUMNS}, {ID_COLUMNS}", entries)
    return topics
