"""Remove a journal's installation without destroying the only copy of an unpublished event."""

from collections import defaultdict
from collections.abc import Sequence
from contextlib import closing, suppress
from dataclasses import dataclass

from bridge.config import Config
from bridge.core.model.parking import ParkedEntity
from bridge.core.model.positions import Position
from bridge.errors import BridgeError, OperatorError, SetupError
from bridge.journals.ports.heads import NoHeads
from bridge.journals.ports.journal import Installer
from bridge.journals.ports.verify import RowState
from bridge.journals.registry import open_health, open_installer, open_verify_source
from bridge.kafka.client.brokers import brokers_of
from bridge.kafka.factory import kafka_topics
from bridge.ops.cursors.show import read_cursors
from bridge.relay.process.outbox_purger import JournalProgress, published_by_all

__all__ = ["Removal", "uninstall_journal"]

_DRAIN = "stop the writers and run `bridge relay --until-caught-up` for each app that reads it"
_OR_DROP = "add --drop-events if the events may be dropped"


@dataclass(frozen=True)
class Removal:
    """What `uninstall_journal` removed.

    Attributes:
        objects: the database objects; none if the backend cannot list them.
        lost: describes the unpublished events that were dropped, if there were any.
        unknown: describes events that may have been lost earlier, with the log or the trigger.
    """

    objects: list[str]
    lost: str | None
    unknown: str | None = None


def uninstall_journal(
    config: Config, name: str, relay_role: str | None, *, drop_events: bool
) -> Removal:
    """Remove everything that `bridge init` created.

    Raises:
        SetupError: without `drop_events`, an event would be lost, or that cannot be ruled out.
    """
    installer = open_installer(config, name)
    before = installer.objects()
    has_binlog = config.journals[name].ordering == "binlog" and "table bridge_before" in before
    position = _published_position(config, name) if has_binlog and not drop_events else None
    if drop_events and (_has_slot(before) or has_binlog):  # reading the log may take hours
        log = "binary log" if has_binlog else "replication slot"
        at_risk: str | None = f"any unpublished events that only the {log} held"
    elif has_binlog:
        at_risk = _at_risk_in_binlog(installer, position)
    else:
        at_risk = _at_risk(config, name, installer)
    if at_risk and not drop_events:
        what = f"journal {name} was not uninstalled: that would drop {at_risk}"
        raise SetupError(
            what, f"{_DRAIN}, and release parked events; or {_OR_DROP}", code="events-present"
        )
    unknown = None if at_risk else _lost_earlier(installer, position)
    if config.journals[name].install is not None and any("bridge_state" in one for one in before):
        unknown = _missed_by_trigger(installer)
    installer.uninstall(relay_role, drop_events=drop_events)
    after = set(installer.objects())
    return Removal([one for one in before if one not in after], at_risk, unknown)


def _published_position(config: Config, name: str) -> Position | None:
    with suppress(BridgeError):  # then all of the retained log counts as unpublished
        if progress := _progress(config, name):
            return progress.cursor.position
    return None


def _at_risk_in_binlog(installer: Installer, position: Position | None) -> str | None:
    """Do as `_at_risk`, but from the cursor at once: the log before it may span weeks."""
    try:
        count = installer.only_in_log(position)
    except (SetupError, OperatorError) as e:
        return f"any unpublished events, which cannot be counted ({e.what})"
    return f"the only copy of {_events(count)} not known to be published" if count else None


def _lost_earlier(installer: Installer, position: Position | None) -> str | None:
    """Describe a gap in the log. It is no reason to refuse: the installation cannot close it."""
    try:
        gap = installer.log_gap(position)
    except (SetupError, OperatorError) as e:
        gap = e.what
    return gap and f"events may be unpublished: a part of the log cannot be read, because {gap}"


def _missed_by_trigger(installer: Installer) -> str | None:
    try:
        problem = next((one.what for one in installer.inspect().errors), None)
    except (SetupError, OperatorError) as e:
        problem = e.what
    return problem and (
        f"rows may have been written that no relay has seen, because {problem}; any that were "
        "deleted meanwhile are lost"
    )


def _at_risk(config: Config, name: str, installer: Installer) -> str | None:
    """Describe the events that only the installation holds and that may be unpublished."""
    try:
        count = _only_copies(config, name, installer, None)
    except (SetupError, OperatorError) as e:
        if not _may_hold_events(config, name, installer):
            return None
        return f"any unpublished events, which cannot be counted ({e.what})"
    if not count:
        return None
    # Kafka is needed only now: published events are kept for a while.
    try:
        if progress := _progress(config, name):
            count = _only_copies(config, name, installer, progress)
    except BridgeError as e:
        return f"the only copy of {_events(count)} that may be unpublished ({e.what})"
    return f"the only copy of {_events(count)} not known to be published" if count else None


def _only_copies(
    config: Config, name: str, installer: Installer, progress: JournalProgress | None
) -> int:
    """Count the events after `progress`, or parked, whose rows the application has deleted."""
    cursor = progress.cursor if progress else None
    if config.journals[name].install != "outbox":
        return installer.only_in_log(cursor.position if cursor else None)
    with closing(open_health(config, name)) as health:
        if (outbox := health.outbox(1)) is None or not outbox.rows:
            return 0
    parked: defaultdict[bytes, list[ParkedEntity]] = defaultdict(list)
    for entity in progress.parked if progress else ():
        parked[entity.persistence_id.encode()].append(entity)
    with closing(open_verify_source(config, name, cursor, NoHeads)) as source:
        return sum(
            row.state == RowState.PENDING
            or any(one.holds(row.sequence_nr) for one in parked.get(row.persistence_id, ()))
            for row in source.rows()
            if row.gone
        )


def _progress(config: Config, name: str) -> JournalProgress | None:
    """Return this app's progress; None if it proves nothing, as when another app reads too."""
    with closing(open_health(config, name)) as health:
        outbox = health.outbox(1)
        if outbox is not None and set(outbox.readers) - {f"{config.app}/{name}"}:
            return None
        if not read_cursors(config, name, kafka_topics(config)):
            return None
        progress = published_by_all(config, name, brokers_of(config))
        if progress is None or health.identity_problem(progress.cursor.identity):
            return None
        return progress


def _may_hold_events(config: Config, name: str, installer: Installer) -> bool:
    """Return whether the journal has an outbox, or reads a log, that could not be queried."""
    journal = config.journals[name]
    if journal.install != "outbox":
        return _has_slot(installer.objects())
    schema = installer.own_schema() or journal.schema_name or "public"
    return bool({"table bridge_outbox", f"table {schema}.bridge_outbox"} & set(installer.objects()))


def _has_slot(objects: Sequence[str]) -> bool:
    return any(one.startswith("replication slot ") for one in objects)


def _events(count: int) -> str:
    return "1 event" if count == 1 else f"{count} events"
