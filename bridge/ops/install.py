"""`bridge init`: prepare the database, and note which rows a poller has sent by then."""

import json
from contextlib import closing, suppress
from functools import partial

from bridge.admin.context import JournalContext
from bridge.adopt.configured import table_risks
from bridge.clock import wall_clock_ms
from bridge.config import Config
from bridge.core.model.cursor import furthest_behind
from bridge.core.model.numbering import last_number
from bridge.core.plurals import count_of
from bridge.errors import BridgeError, SetupError, shortened
from bridge.journals.ports.journal import Installer
from bridge.journals.ports.outbox_table import Marks
from bridge.journals.ports.start import HasPurgeableStart
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.poller_note import PollerNote, age_columns, mark_of
from bridge.layouts import SentMark
from bridge.migrations.receipts import KafkaProgress, migrate_receipts
from bridge.reconcile.rewritten_rows import repair_risks
from bridge.relay.process.outbox_purger import published_by_all
from bridge.relay.risks import is_new, refuse_risks, risks_at_init

__all__ = ["install_journal", "migrate_clean_up", "replace_purged_start", "require_no_risks"]


def require_no_risks(config: Config, name: str) -> None:
    """Raise `BridgeError` if the server or the table's rows rule out an installation."""
    checks = (risks_at_init, table_risks, repair_risks)
    refuse_risks(name, [risk for check in checks for risk in check(config, name)])


def replace_purged_start(config: Config, name: str, installer: Installer) -> str | None:
    """Make the next `install` set a new start if the log after the cursors is purged.

    Returns a remark if that is unknown. The brokers are needed only once the start is purged.
    """
    context = JournalContext(config, name)
    if not isinstance(installer, HasPurgeableStart) or not installer.is_start_purged():
        return None
    try:
        cursors = [stored.cursor for stored in context.cursors()]
    except BridgeError as e:
        return (
            f"cannot know whether the binary log was purged beyond the cursors ({e.what}); if a "
            "relay stops with log-lost, run `bridge init` again"
        )
    slowest = furthest_behind(cursors)
    installer.replace_start_if_purged(slowest.position if slowest else None)
    return None


def install_journal(
    config: Config, name: str, installer: Installer, relay_role: str | None
) -> str | None:
    """Run the installer; return what the backfill leaves out as sent, if that is decided now.

    Raises:
        SetupError: ``columns.sent`` names a status, but not its values.
    """
    context = JournalContext(config, name)
    journal = context.journal
    # A trigger that is only replaced keeps its copies, also those of rows that are marked by now.
    has_copies = (
        journal.replaces_poller and journal.install == "outbox" and not is_new(config, name)
    )
    if not journal.replaces_poller or has_copies or _is_installed(installer):
        installer.install(relay_role)
        return None
    installer.plan(relay_role)  # names a missing table or column
    sent, left_out = journal.effective_layout.sent, None
    note = PollerNote(wall_clock_ms(), mark_of(sent))
    with closing(open_outbox_table(config, name)) as table:
        if sent is not None:
            marks = table.marks()  # first, so that a row marked during the installation shows
            aged_by = age_columns(journal.effective_layout)
            note = note._replace(sent=marks.sent, newest=marks.newest, aged_by=aged_by)
            left_out = _left_out(name, sent, marks)
        installer.install(relay_role)
        if table.noted_marks() is not None:
            return None
        table.note_marks(json.dumps(note))
    return left_out


def migrate_clean_up(config: Config, name: str) -> str | None:
    """Migrate the proof of published rows; return a remark if some rows are left without it."""
    if not migrate_receipts(config, name, partial(_published, config, name)):
        return None
    return (
        "some rows of an earlier release cannot be proved as published, so the clean-up keeps "
        "them; once the relays run, `bridge verify --write-receipts` compares them with the topics"
    )


def _published(config: Config, name: str) -> KafkaProgress:
    progress = published_by_all(config, name, JournalContext(config, name).brokers)
    if progress is None:
        return KafkaProgress()
    parked = {entity.persistence_id for entity in progress.parked}
    discarded = {persistence_id for persistence_id, _ in progress.discarded}
    return KafkaProgress(last_number(progress.cursor.position), parked | discarded)


def _left_out(journal: str, sent: SentMark, marks: Marks) -> str:
    other = marks.other and shortened(repr(marks.other))
    if other and not sent.values:
        raise SetupError(
            f"journal {journal}: column {sent.column} holds {other}, which is no flag or time",
            f"name the values that mean sent, as in `sent: {{{sent.column}: [SENT]}}`",
            code="journal-unfit",
        )
    example = f", such as those with {sent.column} {other}" if other else ""
    marked = count_of(marks.sent, "row is", "rows are")
    unmarked = count_of(marks.unsent, "lacks the mark", "lack the mark")
    return f"{marked} marked as sent and left out; {unmarked}{example}"


def _is_installed(installer: Installer) -> bool:
    with suppress(SetupError):
        return not installer.inspect().errors
    return False
