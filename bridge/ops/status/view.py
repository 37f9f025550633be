"""Format a journal's status as JSON and as text."""

from collections.abc import Iterator
from dataclasses import asdict
from typing import Any

from bridge.admin.cursors import cursor_json, cursor_lines
from bridge.admin.health.bypassed import BYPASSED_LIMIT
from bridge.admin.health.clean_up import clean_up_text
from bridge.admin.health.parked import ParkedSummary
from bridge.admin.health.slot import retained_wal_text, switchover_json, switchover_text
from bridge.admin.losses import describe_loss, loss_hint, losses_json
from bridge.admin.text import age, columns, row_count
from bridge.core.model.id_ranges import IdRanges
from bridge.core.model.positions import GapsPosition
from bridge.core.plurals import count_of
from bridge.journals.ports.health import Blocker, Lag, OutboxSize
from bridge.ops.status.collect import JournalStatus
from bridge.ops.status.discovery import discovery_json, discovery_lines
from bridge.records.lost_events import LostEvents
from bridge.relay.position_text import position_text

__all__ = ["status_json", "status_text"]

_SHOWN_RANGES = 5
_SHOWN_LOST = 10


def status_json(status: JournalStatus, now_ms: int) -> dict[str, Any]:
    """Return the status as JSON with stable keys. Ages are relative to `now_ms`."""
    failure, bypassed = status.failure, status.bypassed
    position = status.cursor.cursor.position if status.cursor else None
    return {
        "journal": status.journal,
        "database": status.database,
        "layout": status.layout,
        "ordering": status.ordering,
        "cursor": cursor_json(status.cursor) if status.cursor else None,
        "shards": [cursor_json(shard) for shard in status.shards],
        "relays": None
        if status.relays is None
        else [{"owner": relay.owner, "shards": list(relay.shards)} for relay in status.relays],
        "pause": status.pause.as_json() if status.pause else None,
        "lag": _lag_json(status.lag, now_ms) if status.lag else None,
        "missing": _missing_json(position) if isinstance(position, GapsPosition) else None,
        "blockers": None
        if status.blockers is None
        else [asdict(blocker) for blocker in status.blockers],
        "identity_ok": status.identity_ok,
        "bypassed": None
        if bypassed is None
        else {"rows": bypassed, "at_least": bypassed >= BYPASSED_LIMIT},
        "unmatched_rows": status.unmatched,
        "outbox": asdict(status.outbox) if status.outbox else None,
        "kept_log": asdict(status.kept_log) if status.kept_log else None,
        "switchover": switchover_json(status.standby_slots),
        "discovery": discovery_json(status.discovery) if status.discovery else None,
        "parked": _parked_json(status.parked, now_ms) if status.parked else None,
        "lost_events": status.lost_events.as_json() if status.lost_events else None,
        "losses": losses_json(status.losses),
        "clean_up": asdict(status.clean_up) if status.clean_up else None,
        "problems": list(status.problems),
        "failure": {"what": failure.what, "hint": failure.hint} if failure else None,
    }


def status_text(status: JournalStatus, now_ms: int) -> str:
    """Format the status for the terminal."""
    head = f"journal {status.journal} ({status.database}, layout {status.layout})"
    lines = [f"  {line}" for line in columns(list(_lines(status, now_ms)))]
    return "\n".join([head, *lines])


def _lines(status: JournalStatus, now_ms: int) -> Iterator[tuple[str, str]]:
    yield "ordering", status.ordering
    if status.cursor is None:
        yield "cursor", "none: no relay has committed yet" if not status.problems else "none"
    else:
        yield from cursor_lines(status.cursor, by_id=status.backfills_by_id)
        since_s = (now_ms - status.cursor.cursor.committed_at_ms) / 1000
        yield "cursor age", age(since_s)
    for shard in status.shards if len(status.shards) > 1 else ():
        at = position_text(shard.cursor.position, by_id=status.backfills_by_id)
        yield f"shard {shard.cursor.shard}", f"{shard.cursor.owner}, {at}"
    yield from _relay_lines(status, now_ms)
    if status.lag is not None:
        yield "lag", _lag_text(status.lag, now_ms)
    if status.cursor and isinstance(position := status.cursor.cursor.position, GapsPosition):
        yield "missing", _missing_text(position.missing)
    yield from discovery_lines(status.discovery) if status.discovery else ()
    yield from _blocker_lines(status)
    if status.identity_ok is not None:
        yield "identity", "ok" if status.identity_ok else "MISMATCH"
    yield from _unseen_lines(status)
    if status.outbox is not None:
        yield "copy table", _outbox_text(status.outbox)
    if status.clean_up is not None:
        yield "clean-up", clean_up_text(status.clean_up, now_ms)
    if status.kept_log is not None:
        yield "log", retained_wal_text(status.kept_log)
    yield from (("switch-over", switchover_text(standby)) for standby in status.standby_slots)
    if status.parked is not None:
        yield "parked", _parked_text(status.parked, now_ms)
    yield from _lost_lines(status.lost_events, now_ms)
    yield from _loss_lines(status)
    for problem in status.problems:
        yield "PROBLEM", problem
    if status.failure is not None:
        yield "FAILED", " → ".join(filter(None, (status.failure.what, status.failure.hint)))


def _unseen_lines(status: JournalStatus) -> Iterator[tuple[str, str]]:
    if status.bypassed is not None:
        yield "bypassed", row_count(status.bypassed, status.bypassed >= BYPASSED_LIMIT)
    if status.unmatched:
        yield "unmatched", row_count(status.unmatched, status.unmatched >= BYPASSED_LIMIT)


def _blocker_lines(status: JournalStatus) -> Iterator[tuple[str, str]]:
    blockers = status.blockers
    if blockers is None and status.ordering != "binlog":  # a log has no missing ids
        hidden = (
            "cannot list transactions, so missing ids never expire; see `bridge check --connect`"
        )
        yield "open", hidden
    for blocker in blockers or ():
        yield "open", _blocker_text(blocker)


def _relay_lines(status: JournalStatus, now_ms: int) -> Iterator[tuple[str, str]]:
    relays, pause = status.relays, status.pause
    if pause is not None:
        until = "that command ends" if pause.expires_at_ms else "`bridge resume`"
        yield "PAUSED", f"for {age((now_ms - pause.since_ms) / 1000)} {pause}; until {until}"
    if relays is None:
        yield "relays", "rebalancing"
    elif not relays:
        yield "relays", "none is running" if pause is None else "none publishes"
    for relay in relays or ():
        shards = ", ".join(str(shard) for shard in relay.shards)
        yield "relay", f"{relay.owner}: {f'runs shard {shards}' if shards else 'standby'}"


def _lost_lines(lost: LostEvents | None, now_ms: int) -> Iterator[tuple[str, str]]:
    if lost is None:
        return
    shown = ", ".join(f"{pid!r}/{number}" for pid, number in lost.events[:_SHOWN_LOST])
    more = "; --json lists more" if lost.count > _SHOWN_LOST else ""
    since = age((now_ms - lost.at_ms) / 1000)
    yield "LOST", f"{count_of(lost.count, 'published event')}, found {since} ago: {shown}{more}"


def _loss_lines(status: JournalStatus) -> Iterator[tuple[str, str]]:
    for cause, at_ms in status.losses.items():
        yield "LOSS", f"{describe_loss(cause, at_ms)} → {loss_hint(status.journal, [cause])}"


def _missing_json(position: GapsPosition) -> dict[str, Any]:
    ranges = position.missing.ranges
    shown = [list(id_range) for id_range in ranges[:_SHOWN_RANGES]]
    return {"ids": position.missing.size, "ranges": len(ranges), "first": shown}


def _missing_text(missing: IdRanges) -> str:
    ranges = missing.ranges[:_SHOWN_RANGES]
    if not ranges:
        return "no id"
    shown = [str(first) if first == last else f"{first} to {last}" for first, last in ranges]
    more = len(missing.ranges) - len(ranges)
    listed = ", ".join(shown) + (f" and {count_of(more, 'more range')}" if more else "")
    ids = count_of(missing.size, "id")
    return f"{ids} ({listed}): awaited as long as a transaction may hold them"


def _lag_json(lag: Lag, now_ms: int) -> dict[str, Any]:
    oldest_s = None if lag.oldest_ms is None else (now_ms - lag.oldest_ms) / 1000
    return {"rows": lag.rows, "at_least": lag.at_least, "oldest_age_s": oldest_s}


def _lag_text(lag: Lag, now_ms: int) -> str:
    rows = row_count(lag.rows, lag.at_least)
    if lag.oldest_ms is None:
        return rows
    return f"{rows}, the oldest event is {age((now_ms - lag.oldest_ms) / 1000)} old"


def _outbox_text(outbox: OutboxSize) -> str:
    """Format the size. List the readers only if there are several: each can delay purging."""
    parts = [row_count(outbox.rows, outbox.at_least)]
    if outbox.bytes is not None:
        parts.append(f"{outbox.bytes / 1_000_000:,.1f} MB")
    if len(outbox.readers) > 1:
        parts.append(f"read by {' and '.join(outbox.readers)}")
    return ", ".join(parts)


def _parked_json(parked: ParkedSummary, now_ms: int) -> dict[str, Any]:
    oldest_s = None if parked.oldest_ms is None else (now_ms - parked.oldest_ms) / 1000
    return {
        "entities": parked.entities,
        "events": parked.events,
        "oldest_age_s": oldest_s,
        "requested": parked.requested,
    }


def _parked_text(parked: ParkedSummary, now_ms: int) -> str:
    if parked.oldest_ms is None:
        return "nothing"
    since = age((now_ms - parked.oldest_ms) / 1000)
    entities = count_of(parked.entities, "entity", "entities")
    events = count_of(parked.events, "event")
    return f"{entities}, {events}, the oldest for {since}: see `bridge dlq list`"


def _blocker_text(blocker: Blocker) -> str:
    if blocker.prepared is not None:
        whose = f"prepared as {blocker.prepared!r}"
    else:
        whose = f"session {blocker.pid} of {blocker.application or 'an unnamed application'}"
    known = [
        f"user {blocker.user}" if blocker.user else None,
        blocker.state,
        "age unknown: grant pg_monitor" if blocker.age_s is None else f"for {age(blocker.age_s)}",
    ]
    details = ", ".join(part for part in known if part)
    what = f"transaction {blocker.transaction}, {whose} ({details})"
    return f"{what}: any events that it has written wait until it ends, but no others"
