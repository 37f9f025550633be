"""Find the rows that the repair of a trigger would take for missed ones, and so copy twice.

A trigger knows an outbox row by a digest that includes its payload. So in the database, a row that
was migrated or redacted looks like one that the trigger has never seen. Only its record, or its
unpublished copy, shows which it is. Where the topics cannot show that, the operator decides.
"""

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import closing
from itertools import chain

from bridge.admin.context import JournalContext
from bridge.config import Config
from bridge.core.model.cursor import Cursor, furthest_behind
from bridge.core.plurals import count_of
from bridge.errors import BridgeError, OperatorError
from bridge.journals.ports.heads import NoHeads
from bridge.journals.ports.risks import Risk
from bridge.journals.ports.verify import RowState, SourceEvent
from bridge.journals.registry import open_outbox_table, open_verify_source, trigger_numbers_events
from bridge.reconcile.index import Index
from bridge.reconcile.journal_rows import id_column
from bridge.reconcile.loading import IndexLoader
from bridge.reconcile.matchers.earlier import match_with_earlier
from bridge.reconcile.placement import Placement, grown_topics
from bridge.reconcile.retention import Retention
from bridge.relay.risks import is_new

__all__ = ["repair_risks"]

_PAIRS = "rows JOIN records ON records.rowid = rows.record"
_DIFFERING_PAIRS = f"{_PAIRS} WHERE rows.payload <> records.payload"
# Without an event id or a time, the record may as well be that of a deleted row of the key.
_IS_CERTAIN = "(rows.event_id = records.event_id OR rows.time_ms NOTNULL)"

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

    with Index() as index:
        loader = IndexLoader(context, index, id_column(context))
        if not (topics := _add_rows(context, loader)):
            return []
        try:
            cursors = [stored.cursor for stored in context.cursors()]
            loader.add_topics(context.whole_topics(topics), None, with_foreign=False)
            loader.add_dead_letters()
            retention = _missing_records(context, topics, cursors)
        except BridgeError as e:
            what = f"it is unknown whether the trigger's repair would repeat events: {e.what}"
            # A lost cursor is unreadable from everywhere.
            hint = e.hint if isinstance(e, OperatorError) else None
            return [Risk("rewritten-rows", what, hint or _WHERE_READABLE)]
        match_with_earlier(index, by_payload=False)
        if is_new(config, name):
            effect = _effect_of_lost_copies(index, retention)
        else:
            effect = _effect_of_changes(context, index, retention, furthest_behind(cursors))

    if effect is None:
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


def _missing_records(
    context: JournalContext, topics: Iterable[str], cursors: Sequence[Cursor]
) -> Retention:
    """Return the partitions in which a sent row may have no record of a relay.

    Besides expired offsets, those before a cut-over and all compacted ones count as deleted.
    """
    facts = context.topics.facts(topics)
    counts = {name: topic.partitions for name, topic in facts.items()}
    cut_over = context.cut_over(context.ledger().notes)
    spans = {}
    for at, (begin, end) in context.offset_ranges(counts).items():
        first = max(begin, cut_over.end(*at)) if cut_over else begin
        spans[at] = (end if context.names.is_compacted(at[0]) else first, end)

    placement = Placement(context, counts, grown_topics(facts, cursors))
    until_ms = max((cursor.committed_at_ms for cursor in cursors), default=None)
    return Retention(context.brokers.settings, spans, placement, None, until_ms)


def _effect_of_lost_copies(index: Index, retention: Retention) -> str | None:
    """Say what would be repeated if the copy table is gone, so that every row is copied."""
    [(published,)] = index.select(f"SELECT count(*) FROM {_PAIRS}")
    if published:
        return f"{count_of(published, 'published row')} again, because the copy table is gone"
    if retention.deleted:
        return "rows again, because the copy table is gone, and the topics may lack their records"
    return None


def _effect_of_changes(
    context: JournalContext, index: Index, retention: Retention, cursor: Cursor | None
) -> str | None:
    """Say what would be repeated if payloads were changed, by the strongest evidence."""
    [(published,)] = index.select(f"SELECT count(*) FROM {_DIFFERING_PAIRS} AND {_IS_CERTAIN}")
    if published:
        cause = "the payload was changed since"
        return f"{count_of(published, 'published row')} again, because {cause}"

    keys_in_doubt = {pid for (pid,) in index.select(f"SELECT rows.pid FROM {_DIFFERING_PAIRS}")}
    rows, copies, unknown = Counter[bytes](), Counter[bytes](), 0
    source = open_verify_source(context.config, context.name, cursor, NoHeads, contents=True)
    with closing(source):
        for event in source.rows():
            if event.state == RowState.NOT_COPIED:
                rows[event.persistence_id] += 1
                is_in_doubt = event.persistence_id in keys_in_doubt
                unknown += is_in_doubt or _may_lack_record(context, retention, event)
            elif event.gone and event.state == RowState.PENDING:
                copies[event.persistence_id] += 1

    if waiting := (rows & copies).total():
        cause = "an unpublished copy with the same key matches no row"
        return f"{count_of(waiting, 'changed row')} twice, because {cause}"
    if unknown:
        cause = "if the payload was changed after the insert, which the topics do not show"
        return f"{count_of(unknown, 'row')} again {cause}"
    return None


def _may_lack_record(context: JournalContext, retention: Retention, event: SourceEvent) -> bool:
    topics = context.names.of_tags(event.tags)
    time_ms = event.content.time_ms if event.content else None
    return any(retention.suspects(topic, event.persistence_id, None, time_ms) for topic in topics)
