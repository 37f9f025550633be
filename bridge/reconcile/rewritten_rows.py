"""Find the rows that the repair of a trigger would take for missed ones, and so copy twice.

A trigger knows an outbox row by a digest that includes its payload. So in the database, a row that
was migrated or redacted looks like one that the trigger has never seen. Only its record, or its
unpublished copy, shows which it is.
"""

from collections import Counter
from contextlib import closing
from itertools import chain

from bridge.admin.context import JournalContext
from bridge.config import Config
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.plurals import count_of
from bridge.errors import BridgeError, OperatorError
from bridge.journals.ports.heads import NoHeads
from bridge.journals.ports.risks import Risk
from bridge.journals.ports.verify import RowState
from bridge.journals.registry import open_outbox_table, open_verify_source, trigger_numbers_events
from bridge.reconcile.index import Index
from bridge.reconcile.journal_rows import id_column
from bridge.reconcile.loading import IndexLoader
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
    "stop the writers and the relays, and run `bridge uninstall --drop-events`, `bridge init` "
    "(with --relay-role if you use it) and `bridge cursors reanchor`, which recognises such rows, "
    "or asks you about them. That gives up the unpublished events whose rows are deleted"
)
_FROM_BEGINNING = ". Set `start: beginning` before, although that publishes the older rows too"
_WHERE_READABLE = "run `bridge init` where it can read the topics"


def repair_risks(config: Config, name: str) -> list[Risk]:
    """Return the unaccepted risk that `bridge init` duplicates events. It reads the topics."""
    context = JournalContext(config, name)
    journal = context.journal
    if "rewritten-rows" in journal.accept_risks or not trigger_numbers_events(config, name):
        return []
    if not context.open_installer().copies_missed_rows():
        return []

    has_lost_copies = is_new(config, name)
    with Index() as index:
        loader = IndexLoader(context, index, id_column(context))
        if not (topics := _add_rows(context, loader)):
            return []
        try:
            cursor = furthest_behind([stored.cursor for stored in context.cursors()])
            loader.add_topics(context.whole_topics(topics), None, with_foreign=False)
            loader.add_dead_letters()
        except BridgeError as e:
            what = f"it is unknown whether the trigger's repair would repeat events: {e.what}"
            # A lost cursor is unreadable from everywhere.
            hint = e.hint if isinstance(e, OperatorError) else None
            return [Risk("rewritten-rows", what, hint or _WHERE_READABLE)]
        match_with_earlier(index, by_payload=False)
        [(published,)] = index.select(_COUNT_PUBLISHED, has_lost_copies)

    if published:
        cause = "the copy table is gone" if has_lost_copies else "the payload was changed since"
        effect = f"{count_of(published, 'published row')} again, because {cause}"
    elif not has_lost_copies and (waiting := _count_unpublished(context, cursor)):
        cause = "an unpublished copy with the same key matches no row"
        effect = f"{count_of(waiting, 'changed row')} twice, because {cause}"
    else:
        return []
    remedy = _INSTALL_AGAIN + (_FROM_BEGINNING if journal.start == "now" else "")
    return [Risk("rewritten-rows", f"the trigger's repair may publish {effect}", remedy)]


def _add_rows(context: JournalContext, loader: IndexLoader) -> set[str]:
    """Add the rows that no poller has marked as sent, and return their topics."""
    limits, topics = context.config.relay.page_limits.event, set[str]()
    with closing(open_outbox_table(context.config, context.name)) as table:
        for page in table.events(limits, marked=False):
            topics.update(chain.from_iterable(context.names.of_tags(row.tags) for row in page))
            loader.add_rows(page)
    return topics


def _count_unpublished(context: JournalContext, cursor: Cursor | None) -> int:
    """Count the pairs of a row without a copy and an unpublished copy without a row, by key."""
    rows, copies = Counter[bytes](), Counter[bytes]()
    with closing(open_verify_source(context.config, context.name, cursor, NoHeads)) as source:
        for event in source.rows():
            if event.state == RowState.NOT_COPIED:
                rows[event.persistence_id] += 1
            elif event.gone and event.state == RowState.PENDING:
                copies[event.persistence_id] += 1
    return (rows & copies).total()
