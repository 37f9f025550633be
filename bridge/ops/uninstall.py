"""Remove a journal's installation, unless that loses or passes over an unpublished event."""

from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial

from bridge.admin.context import JournalContext
from bridge.admin.health.lag import LAG_LIMIT
from bridge.admin.health.parked import summary_of
from bridge.config import Config, Journal
from bridge.core.model.cursor import JournalIdentity
from bridge.core.model.numbering import last_number
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import BackfillPosition, Position
from bridge.core.plurals import count_of
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.ports.findings import Outdated
from bridge.journals.ports.heads import NoHeads
from bridge.journals.ports.health import OutboxSize
from bridge.journals.ports.journal import Installer
from bridge.journals.ports.start import RecordsStart
from bridge.journals.ports.verify import RowState
from bridge.journals.registry import open_verify_source
from bridge.journals.shared.restores.witness import NO_TIMELINE, UnusedProblem, new_token
from bridge.kafka.admin.topics import (
    cursor_topic_name,
    dead_letter_topic_name,
    heads_topic_name,
    parked_topic_name,
)
from bridge.relay.process.outbox_purger import JournalProgress, published_by_all

__all__ = ["uninstall_journal"]

_DRAIN = (
    "replay or discard any events that `bridge dlq list` shows, stop the writers and relays, and "
    "run `bridge relay --until-caught-up` for each app that reads the journal; or add "
    "--drop-events if the events may stay unpublished"
)
_CONTINUE = "to continue them later, run `bridge init` and `bridge cursors reanchor`"
_AFRESH = "to start afresh, delete them, except those that another service uses"
_NOT_OWN = "no relay has run on this installation, so they may be those of another service"
_NO_CURSORS = (
    "cannot know whether every row is published, because the cursors cannot be read{cause}; the "
    "table keeps its rows"
)


@dataclass(frozen=True)
class Removal:
    """What `uninstall_journal` removed.

    Attributes:
        objects: the database objects; none if the backend cannot list them.
        lost: describes the unpublished events that were dropped, if there were any.
        unknown: describes events that may have been lost earlier: with the log or the trigger, or
            before the backfill; and rows that could not be checked.
        in_kafka: remarks on the parked events and the topics, which stay.
    """

    objects: list[str]
    lost: str | None
    unknown: str | None = None
    in_kafka: Sequence[str] = ()


def uninstall_journal(
    config: Config, name: str, relay_role: str | None, *, drop_events: bool
) -> Removal:
    """Remove everything that `bridge init` created.

    Raises:
        SetupError: without `drop_events`, an event may be lost, or an outbox row unpublished.
    """
    context = JournalContext(config, name)
    if not drop_events:  # else nothing depends on what the copy table holds
        context.require_current_format()
    installer = context.open_installer()
    before = installer.objects()
    has_binlog = context.journal.ordering == "binlog" and "table bridge_before" in before
    position = _published_position(context) if has_binlog and not drop_events else None
    if drop_events and (_has_slot(before) or has_binlog):  # reading the log may take hours
        log = "binary log" if has_binlog else "replication slot"
        at_risk: str | None = f"any unpublished events that only the {log} held"
    elif has_binlog:
        at_risk = _at_risk_in_binlog(context, position)
    else:
        at_risk = _at_risk(context, installer)
    loss = at_risk and f"that would drop {at_risk}"
    rows = _RowCheck() if drop_events or loss else _check_rows(context, installer)
    if not drop_events and (why := loss or rows.unpublished):
        what = f"journal {name} was not uninstalled: {why}"
        raise SetupError(what, _DRAIN, code="events-present")
    unknown = None if at_risk else _lost_earlier(installer, position)
    if context.journal.install is not None and any("bridge_state" in name for name in before):
        unknown = _missed_by_trigger(installer)
    remarks = (unknown, _lost_from_backfill(context, installer), rows.unknown)
    advice = _second_attempt(context)
    installer.uninstall(relay_role, drop_events=drop_events)
    after = set(installer.objects())
    removed = [name for name in before if name not in after]
    may_have_run = removed or not context.journal.capabilities.has_commit_order
    in_kafka = _left_in_kafka(context, advice) if may_have_run else ()
    return Removal(removed, at_risk, "; ".join(filter(None, remarks)) or None, in_kafka)


@dataclass(frozen=True)
class _RowCheck:
    """Describes an outbox table's unpublished rows, or why it is unknown whether it has any."""

    unpublished: str | None = None
    unknown: str | None = None


def _check_rows(context: JournalContext, installer: Installer) -> _RowCheck:
    """Look for unpublished rows that stay in an outbox table."""
    journal = context.journal
    if journal.effective_layout.sequence_nr is not None or not installer.objects():
        return _RowCheck()
    try:
        progress, cause = _progress(context), ""
    except BridgeError as e:
        progress, cause = None, f" ({e.what})"
    if progress and (parked := sum(parked_range.count for parked_range in progress.parked)):
        return _RowCheck(f"{count_of(parked, 'event')} parked and not published")
    position = progress.cursor.position if progress else None
    # A lost log is no reason to refuse, as in `_lost_earlier`: no relay could publish its rows.
    with suppress(SetupError, OperatorError), closing(context.open_health()) as health:
        if progress is None:
            outbox = health.outbox(1)
            if _is_drained(journal, installer, outbox):
                return _RowCheck()
            if _hides_progress(journal, installer, outbox):
                return _RowCheck(unknown=_NO_CURSORS.format(cause=cause))
        if count := health.lag(position, LAG_LIMIT).rows:
            events = count_of(count, "event")
            return _RowCheck(f"it has at least {events} not known to be published{cause}")
    return _RowCheck()


def _hides_progress(journal: Journal, installer: Installer, outbox: OutboxSize | None) -> bool:
    """Return whether relays have run, but the database cannot show which rows they published."""
    if outbox is not None:
        return bool(outbox.readers and journal.outbox_retention_ms)
    return isinstance(installer, RecordsStart) and installer.start_record().has_run


def _is_drained(journal: Journal, installer: Installer, outbox: OutboxSize | None) -> bool:
    """Return whether the database shows, without a cursor, that no row waits for a relay."""
    if outbox is not None and outbox.readers:
        return not outbox.rows
    if isinstance(installer, RecordsStart) and installer.start_record().has_run:
        return journal.ordering == "wal"  # `_at_risk` has found the slot empty
    return journal.start == "now"


def _second_attempt(context: JournalContext) -> str:
    """Say what to do with the topics: their cursor stops the relay of a later installation."""
    journal = context.journal
    if not journal.capabilities.has_commit_order:
        return _AFRESH
    # Only a mismatch shows whether a relay has run. No cursor is read: the brokers may be down.
    unknown = JournalIdentity("", NO_TIMELINE, new_token())
    with suppress(BridgeError), closing(context.open_health()) as health:
        if isinstance(health.identity_problem(unknown), UnusedProblem):
            return _NOT_OWN
    can_continue = journal.layout != "bridge" and journal.start == "beginning"
    return f"{_CONTINUE}; {_AFRESH}" if can_continue else _AFRESH


def _left_in_kafka(context: JournalContext, advice: str) -> list[str]:
    """Describe the parked events, and the topics that stay."""
    app, name = context.config.app, context.name
    namers = (cursor_topic_name, parked_topic_name, dead_letter_topic_name, heads_topic_name)
    try:
        parked = summary_of(context.ledger()).events
        internal = sorted(context.topics.facts([topic_name(app, name) for topic_name in namers]))
    except BridgeError as e:
        return [
            f"cannot know whether events are parked ({e.what}); `bridge dlq list` shows them",
            f"Kafka keeps its topics, including the internal ones, {app}--{name}--*",
        ]
    if not internal:
        return []
    used: set[str] = set()
    with suppress(BridgeError):  # a lost cursor names no topic
        used = {topic.name for found in context.cursors() for topic in found.cursor.topics}
    kept = f"Kafka keeps the topics {', '.join([*sorted(used.difference(internal)), *internal])}"
    return [_parked_events(context, parked), kept, advice] if parked else [kept, advice]


def _parked_events(context: JournalContext, count: int) -> str:
    source = "whose rows the journal still has"
    if context.journal.is_outbox_from_log:
        source = "that have a complete copy there"
    events = count_of(count, "event")
    return (
        f"{events} parked and not published; `bridge dlq list` shows them. Their dead letters "
        f"stay in topic {context.dead_letter_topic}. After a new `bridge init` and `bridge "
        f"cursors reanchor`, `bridge dlq replay` publishes those {source}"
    )


def _published_position(context: JournalContext) -> Position | None:
    with suppress(BridgeError):  # then all of the retained log counts as unpublished
        if progress := _progress(context):
            return progress.cursor.position
    return None


def _at_risk_in_binlog(context: JournalContext, position: Position | None) -> str | None:
    """Do as `_at_risk`, but from the cursor at once: the log before it may span weeks."""
    try:
        return _describe(
            context, lambda journal_context: journal_context.open_installer().only_in_log(position)
        )
    except (SetupError, OperatorError) as e:
        return f"any unpublished events, which cannot be counted ({e.what})"


def _describe(context: JournalContext, count: Callable[[JournalContext], int]) -> str | None:
    """Describe the events that a new installation would not find; None if there are none.

    Args:
        count: counts them under a configuration. A row that is marked as sent counts as deleted.
    """
    journal = context.journal
    if not (total := count(context)):
        return None
    if journal.ordering == "wal" and journal.is_outbox_from_log:  # the table was not searched
        events = count_of(total, "event")
        return f"{events} not known to be published, of which the table may have no row"
    deleted = count(_without_mark(context)) if journal.effective_layout.sent else total
    parts = []
    if deleted:
        parts.append(f"the only copy of {count_of(deleted, 'event')} not known to be published")
    if total > deleted:
        events = count_of(total - deleted, "event")
        parts.append(
            f"{events} that bridge is not known to have published; their rows stay in the table, "
            "but are marked as sent, so a new installation leaves them out"
        )
    return ", and ".join(parts)


def _without_mark(context: JournalContext) -> JournalContext:
    config, name, journal = context.config, context.name, context.journal
    columns = journal.columns and journal.columns.model_copy(update={"sent": False})
    journals = {**config.journals, name: journal.model_copy(update={"columns": columns})}
    return JournalContext(config.model_copy(update={"journals": journals}), name)


def _lost_earlier(installer: Installer, position: Position | None) -> str | None:
    """Describe a gap in the log. It is no reason to refuse: the installation cannot close it."""
    try:
        gap = installer.log_gap(position)
    except (SetupError, OperatorError) as e:
        gap = e.what
    return gap and f"events may be unpublished: a part of the log cannot be read, because {gap}"


def _lost_from_backfill(context: JournalContext, installer: Installer) -> str | None:
    """Describe the loss that the backfill would have reported."""
    try:
        count = installer.deleted_from_backfill(0)
        if count and (position := _published_position(context)):
            is_over = not isinstance(position, BackfillPosition)
            count = 0 if is_over else installer.deleted_from_backfill(last_number(position))
    except (SetupError, OperatorError) as e:
        return f"rows that `bridge init` listed for the backfill cannot be counted ({e.what})"
    if not count:
        return None
    events = count_of(count, "event")
    return (
        f"the backfill had {events} not known to be published, whose rows were deleted or changed "
        "after `bridge init`"
    )


def _missed_by_trigger(installer: Installer) -> str | None:
    try:
        errors = installer.inspect().errors
        problem = next((found.what for found in errors if not isinstance(found, Outdated)), None)
    except (SetupError, OperatorError) as e:
        problem = e.what
    return problem and (
        f"rows may have been written that no relay has seen, because {problem}; any that were "
        "deleted meanwhile are lost"
    )


def _at_risk(context: JournalContext, installer: Installer) -> str | None:
    """Describe the events that only the installation holds and that may be unpublished."""
    try:
        count = _only_copies(context, None)
    except (SetupError, OperatorError) as e:
        if not _may_hold_events(context, installer):
            return None
        return f"any unpublished events, which cannot be counted ({e.what})"
    if not count:
        return None
    # Kafka is needed only now: published events are kept for a while.
    try:
        progress = _progress(context)
        return _describe(context, partial(_only_copies, progress=progress))
    except BridgeError as e:
        events = count_of(count, "event")
        return f"{events} that may be unpublished, and that the table may lack ({e.what})"


def _only_copies(context: JournalContext, progress: JournalProgress | None) -> int:
    """Count the events after `progress`, or parked, whose rows the application has deleted."""
    cursor = progress.cursor if progress else None
    if context.journal.install != "outbox":
        return context.open_installer().only_in_log(cursor.position if cursor else None)
    with closing(context.open_health()) as health:
        if (outbox := health.outbox(1)) is None or not outbox.rows:
            return 0
    parked: defaultdict[bytes, list[ParkedEntity]] = defaultdict(list)
    for entity in progress.parked if progress else ():
        parked[entity.persistence_id.encode()].append(entity)
    with closing(open_verify_source(context.config, context.name, cursor, NoHeads)) as source:
        return sum(
            row.state == RowState.PENDING
            or any(entity.holds(row.sequence_nr) for entity in parked.get(row.persistence_id, ()))
            for row in source.rows()
            if row.gone
        )


def _progress(context: JournalContext) -> JournalProgress | None:
    """Return this app's progress; None if it proves nothing, as when another app reads too."""
    with closing(context.open_health()) as health:
        outbox = health.outbox(1)
        if outbox is not None and set(outbox.readers) - {f"{context.config.app}/{context.name}"}:
            return None
        if not context.cursors():
            return None
        progress = published_by_all(context.config, context.name, context.brokers)
        if progress is None or health.identity_problem(progress.cursor.identity):
            return None
        return progress


def _may_hold_events(context: JournalContext, installer: Installer) -> bool:
    """Return whether the journal has an outbox, or reads a log, that could not be queried."""
    journal = context.journal
    if journal.install != "outbox":
        return _has_slot(installer.objects())
    schema = installer.own_schema() or journal.schema_name or "public"
    return bool({"table bridge_outbox", f"table {schema}.bridge_outbox"} & set(installer.objects()))


def _has_slot(objects: Sequence[str]) -> bool:
    return any(description.startswith("replication slot ") for description in objects)
