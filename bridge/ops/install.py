"""`bridge init`: prepare the database, and note which rows a poller has sent by then."""

import json
import time
from contextlib import closing, suppress

from bridge.config import Config, Journal
from bridge.core.model.cursor import furthest_behind
from bridge.errors import BridgeError, SetupError, shortened
from bridge.journals.ports.journal import Installer
from bridge.journals.ports.outbox_table import Marks
from bridge.journals.ports.start import HasPurgeableStart
from bridge.journals.registry import open_outbox_table
from bridge.journals.shared.poller_note import PollerNote, age_columns, mark_of
from bridge.layouts import SentMark
from bridge.ops.context import JournalContext

__all__ = ["install_journal", "other_installation", "placement", "replace_purged_start"]

_WHY_SHARED = "an older bridge installed them, or the role could not create a schema"


def replace_purged_start(config: Config, name: str, installer: Installer) -> str | None:
    """Make the next `install` set a new start if the log after the cursors is purged.

    Returns a remark if that is unknown. The brokers are needed only once the start is purged.
    """
    context = JournalContext(config, name)
    if not isinstance(installer, HasPurgeableStart) or not installer.is_start_purged():
        return None
    try:
        cursors = [one.cursor for one in context.cursors()]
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
    if not journal.replaces_poller or _is_installed(installer):
        installer.install(relay_role)
        return None
    installer.plan(relay_role)  # names a missing table or column
    sent, left_out = journal.effective_layout.sent, None
    note = PollerNote(time.time_ns() // 1_000_000, mark_of(sent))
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


def _left_out(journal: str, sent: SentMark, marks: Marks) -> str:
    other = marks.other and shortened(repr(marks.other))
    if other and not sent.values:
        raise SetupError(
            f"journal {journal}: column {sent.column} holds {other}, which is no flag or time",
            f"name the values that mean sent, as in `sent: {{{sent.column}: [SENT]}}`",
            code="journal-unfit",
        )
    example = f", such as those with {sent.column} {other}" if other else ""
    return f"{marks.sent} rows are marked as sent and left out; {marks.unsent} are not{example}"


def _is_installed(installer: Installer) -> bool:
    with suppress(SetupError):
        return not installer.inspect().errors
    return False


def other_installation(config: Config, name: str, installer: Installer) -> str | None:
    """Name what a switch between the trigger and the log has left behind; it may fill the disk."""
    journal = config.journals[name]
    if journal.capabilities.reads_log:
        table, what = "bridge_outbox", "the trigger, which goes on copying rows"
    elif journal.install == "outbox" and journal.database == "postgresql":
        table, what = "bridge_before", "the log, whose slot goes on retaining WAL"
    else:
        return None
    objects = installer.objects()
    has_trigger = any(one.startswith("trigger ") for one in objects)  # on this journal's table
    if not has_trigger or not any(one.endswith(table) for one in objects):
        return None
    return (
        f"bridge is also installed for {what}. Unless another journal uses that, stop the writers, "
        "run `bridge uninstall` with the former configuration, and then `bridge init` again"
    )


def placement(journal: Journal, installer: Installer) -> str | None:
    """Describe where bridge's objects are; None for a database without schema-diff tools."""
    if (namespace := journal.backend.namespace) is None:
        return None
    if schema := installer.own_schema():
        return f"bridge's objects are in schema {schema}"
    has_choice = journal.backend.offers_own_schema(journal)
    return (
        f"bridge's objects share the application's {namespace} and have no schema "
        f"of their own{f' ({_WHY_SHARED})' if has_choice else ''}: make schema-diff tools "
        "ignore the names that start with bridge_"
    )
