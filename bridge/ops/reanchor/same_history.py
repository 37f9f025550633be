"""`reanchor --same-history`: keep the cursors' positions and adopt a new database identity.

The cursors of a sealed journal move to the start of its new replication slot.

For a store without an order this is the only kind of re-anchoring. Its published heads say exactly
what the topics hold, so it may continue if it has every entity up to its head.
"""

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial

from bridge.admin.context import JournalContext
from bridge.admin.fenced_commit import commit_fenced
from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.core.compare.answer import Answer
from bridge.core.compare.identity import is_same_event
from bridge.core.model.cursor import Cursor, JournalIdentity
from bridge.core.model.losses import LossCause
from bridge.core.model.positions import WatermarkPosition
from bridge.core.model.rows import EncodedRowKey, persistence_id_text
from bridge.core.relay.resharding import unfinished
from bridge.errors import ErrorCode, OperatorError
from bridge.journals.ports.journal import JournalReader
from bridge.kafka.admin.topics import parked_topic_name
from bridge.kafka.client.brokers import brokers_of
from bridge.ops.reanchor.heads_check import START_OVER, require_no_entity_behind
from bridge.ops.reanchor.seal import seal_of
from bridge.reconcile.event_facts import numbered_facts, record_facts, with_content
from bridge.reconcile.sources import open_source
from bridge.reconcile.topics import TopicRecord, journal_topics, read_records
from bridge.records.outbound import OutboundRecord
from bridge.records.parked_codec import ParkedLedger
from bridge.relay.factory import process_name
from bridge.relay.shard.loss_notes import LossNotes

__all__ = ["SameHistoryReanchorer"]


TAIL_OFFSETS = 20
"""Offsets read from the end of each partition, including transaction markers."""

_DIVERGED: frozenset[ErrorCode] = frozenset({"database-changed", "ids-reused"})
"""The database does not continue the cursor. A reader's hint would advise this very command."""

_COMPARE = "run `bridge cursors reanchor` without --same-history"
_NOT_SEALED = (
    f"{_COMPARE}. It cannot publish messages, or rows that were deleted before they were read: if "
    "you still have the server from before an upgrade, go back to it and start with `bridge "
    "cursors seal`"
)


class SameHistoryReanchorer:
    """Updates the cursors of a journal whose database was upgraded or moved without data loss.

    Raises:
        FencedError: relays are running.
        OperatorError: the history has diverged, or that cannot be ruled out.
        BridgeError: the database or the brokers cannot be read.
    """

    def __init__(self, config: Config, journal: str) -> None:
        self._context = JournalContext(config, journal, brokers_of(config))
        self._context.require_no_running_relays()
        found = self._context.cursors()
        if not found:
            raise OperatorError(
                f"journal {journal} has no cursors to resume from",
                _otherwise(self._context),
                code="reanchor-refused",
            )
        self._cursors = [stored.cursor for stored in found]
        seal = seal_of(config, journal)
        self._sealed = seal and seal.new_positions(self._cursors)
        self._not_locked_out = seal.accepted() if seal and self._sealed else ()
        self._identity = self._found_identity()
        try:
            self._check()
        except OperatorError as e:
            if e.code not in _DIVERGED:
                raise
            hint = _NOT_SEALED if seal else _otherwise(self._context)
            raise OperatorError(e.what, hint, code=e.code) from None

    @property
    def summary(self) -> str:
        """A description of the identity change."""
        before, after = self._cursors[0].identity, self._identity
        position = "moves to the new slot" if self._sealed else "is kept"
        return (
            f"from system {before.system}, timeline {before.timeline} to system {after.system}, "
            f"timeline {after.timeline}; the position {position}"
        )

    @property
    def caveat(self) -> str | None:
        """What a seal of messages has left open; None for any other journal."""
        if not self._not_locked_out:
            return None
        return (
            f"not checked: whether the roles {', '.join(self._not_locked_out)} wrote a message "
            "between the seal and `bridge init`. Such a message is lost, and must be written again"
        )

    def run(self) -> None:
        """Commit the cursors with the new identity. It can be run again after an interruption.

        Raises:
            BridgeError: a commit failed.
        """
        owner = process_name()
        for cursor in self._cursors:
            adopted = self._adopted(cursor)
            identity = self._fresh_identity(adopted)
            moved = replace(adopted, owner=owner, identity=identity, last_events=None)
            change = partial(self._moved, expected=cursor, moved=moved)
            notes = self._loss_notes() if cursor.shard == 0 else ()
            commit_fenced(self._context, cursor.shard, change, notes)

    def _loss_notes(self) -> Sequence[OutboundRecord]:
        notes = LossNotes((parked_topic_name(self._context.config.app, self._context.name), 0))
        if self.caveat:
            notes.add(LossCause.REANCHOR, wall_clock_ms())
        return notes.records()

    def _check(self) -> None:
        """Check every cursor against the database."""
        topics = [topic for cursor in self._cursors for topic in cursor.topics]
        found = self._context.topics.facts(sorted({topic.name for topic in topics}))
        for topic in topics:
            if topic.name not in found or found[topic.name].topic_id != topic.topic_id:
                what = f"topic {topic.name} was deleted or recreated, so it may lack events"
                raise OperatorError(what, _otherwise(self._context), code="topic-changed")
        has_heads = not self._context.journal.capabilities.has_commit_order
        with closing(self._open(0)) as journal:
            for cursor in self._cursors:
                if cursor.resharding is not None:
                    raise unfinished(self._context.name, cursor.resharding)
                adopted = self._adopted(cursor)
                journal.attach(adopted)
                if not has_heads:
                    # fails if the database predates the cursor
                    journal.read(adopted.position, settle=False)
            if has_heads:
                require_no_entity_behind(self._context)
            if self._sealed is None:  # a seal is written after the last event
                require_last_records(self._context, journal)

    def _adopted(self, cursor: Cursor) -> Cursor:
        """Return the cursor for the present database. A new slot has removed the old witnesses."""
        if self._sealed and cursor.shard in self._sealed:
            return replace(cursor, identity=self._identity, position=self._sealed[cursor.shard])
        if isinstance(cursor.position, WatermarkPosition):
            # A dump need not have the witnesses, and the tokens mean nothing to another store.
            position = replace(cursor.position, swept="", feed="")
            return replace(cursor, identity=self._found_identity(cursor.shard), position=position)
        return _renamed(cursor, self._identity)

    def _found_identity(self, shard: int = 0) -> JournalIdentity:
        with closing(self._open(shard, writes_checkpoint=False)) as journal:
            return journal.attach(None).identity

    def _fresh_identity(self, cursor: Cursor) -> JournalIdentity:
        """Return the identity with a new witness: the old database may still be running."""
        with closing(self._open(cursor.shard)) as journal:
            return journal.renew_witness(journal.attach(cursor).identity)

    def _open(self, shard: int, *, writes_checkpoint: bool = True) -> JournalReader:
        return self._context.open_probe(shard, writes_checkpoint=writes_checkpoint)

    def _moved(self, found: Cursor | None, expected: Cursor, moved: Cursor) -> Cursor:
        if found != expected:
            raise OperatorError(
                f"journal {self._context.name}: its cursors changed while this command ran",
                "make sure that no relay and no other command is running, then run it again",
                code="command-refused",
            )
        return moved


def _otherwise(context: JournalContext) -> str:
    """Return what to do if the history is not the same."""
    return _COMPARE if context.journal.capabilities.has_commit_order else START_OVER


def _renamed(cursor: Cursor, found: JournalIdentity) -> Cursor:
    """Return the cursor with the database's new system id and timeline, and its old witness."""
    named = replace(cursor.identity, system=found.system, timeline=found.timeline, log=None)
    return replace(cursor, identity=named)


def require_last_records(context: JournalContext, journal: JournalReader) -> None:
    """Compare the last records of each partition with the journal.

    Args:
        journal: an attached reader.

    Raises:
        OperatorError: the journal lacks one of these events, or has different content for it.
    """
    spans = context.whole_topics(journal_topics(context, named=()))
    tails = {
        partition: (max(begin, end - TAIL_OFFSETS), end)
        for partition, (begin, end) in spans.items()
    }
    ledger = context.ledger()
    absent: dict[EncodedRowKey, TopicRecord] = {}
    source = context.source if context.cut_over(ledger.notes) else None
    layout = context.journal.effective_layout
    for record in read_records(context.brokers.settings, tails, parts=True, source=source):
        if record.key is None or record.sequence_nr is None or _is_lost(ledger, record):
            continue
        pid, number = persistence_id_text(record.key), record.sequence_nr
        rows, _ = journal.read_entity(pid, number, number)
        if not rows:
            absent[record.key, number] = record
            continue
        # Without a time column, only the trigger's copy had the record's time. It may be purged.
        time_ms = rows[0].timestamp_ms if layout.timestamp else None
        facts = with_content(numbered_facts(rows[0]), rows[0], time_ms, layout.timezone)
        if is_same_event(facts, record_facts(record)) is not Answer.YES:
            raise _diverged(context, record, "has a different event with that sequence number")
    # Any row of an outbox table may have been deleted, and its reader returns none by number.
    if absent and not context.journal.is_outbox_from_log:
        _require_not_lost(context, absent)


def _require_not_lost(context: JournalContext, absent: dict[EncodedRowKey, TopicRecord]) -> None:
    """Require that events which the reader no longer returns were purged or deleted, not lost."""
    with closing(open_source(context, None)) as source:
        entities = sorted({pid for pid, _ in absent})
        for row in source.rows_of(entities):
            absent.pop((row.persistence_id, row.sequence_nr), None)
        purged = list(source.purged(entities, with_rows=False)) if absent else []
        kept = dict(source.kept_from(entities))
    for (pid, number), record in absent.items():
        known = any(entity == pid and first <= number <= last for entity, first, last in purged)
        if number >= kept.get(pid, 0) and not known:
            raise _diverged(context, record, "lacks it")


def _is_lost(ledger: ParkedLedger, record: TopicRecord) -> bool:
    """Return whether an earlier re-anchoring already recorded the event as lost."""
    pid = persistence_id_text(record.key or b"")
    return ledger.has_lost(pid, record.sequence_nr or 0)


def _diverged(context: JournalContext, record: TopicRecord, how: str) -> OperatorError:
    event = f"{(record.key or b'').decode('utf-8', 'backslashreplace')!r}/{record.sequence_nr}"
    return OperatorError(
        f"journal {context.name}: event {event} is among the last records of {record.topic}, and "
        f"the database {how}: it is not the same history",
        _otherwise(context),
        code="reanchor-refused",
    )
