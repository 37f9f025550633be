"""Report on the replication slot: the WAL that it retains, and its copies on the standbys."""

from collections.abc import Iterator, Sequence
from dataclasses import asdict
from typing import Any, Final

from bridge.journals.ports.health import (
    SWITCHOVER_STATES,
    RetainedLog,
    StandbySlot,
    SwitchoverState,
)

__all__ = [
    "SWITCHOVER_HINT",
    "retained_wal_problems",
    "retained_wal_text",
    "switchover_json",
    "switchover_text",
    "worst_by_standby",
]

_WARN_FRACTION = 0.8
"""Warn at this fraction of a limit, to leave time to act."""

_HINT = (
    "check that the journal's relays publish; if it is no longer relayed, run `bridge uninstall`"
)
SWITCHOVER_HINT: Final = (
    "switch over only once it has a usable copy of the replication slot, or events that are "
    "deleted before they are read get lost; bridge can check the standbys among the url's hosts"
)


def retained_wal_problems(
    journal: str, kept: RetainedLog, max_bytes: int
) -> Iterator[tuple[str, str]]:
    """Yield a (message, hint) pair if the slot is unusable or the retained WAL nears a limit.

    Args:
        max_bytes: the configured ``kept_log_max_bytes``.
    """
    if kept.problem is not None:
        yield f"journal {journal}: {kept.problem}", kept.hint
    elif kept.left is not None and kept.bytes > _WARN_FRACTION * (kept.bytes + kept.left):
        yield (
            f"journal {journal}: the server retains {_size(kept.bytes)} of WAL for the relays, "
            f"and will drop WAL that they need after another {_size(kept.left)}",
            _HINT,
        )
    elif kept.bytes > _WARN_FRACTION * max_bytes:
        yield (
            f"journal {journal}: the server retains {_size(kept.bytes)} of WAL for the relays; "
            f"kept_log_max_bytes is {_size(max_bytes)}",
            _HINT,
        )


def retained_wal_text(kept: RetainedLog) -> str:
    """Format the retained size and the remaining headroom."""
    if kept.problem is not None:
        return f"{_size(kept.bytes)} retained, by a slot that relays cannot use"
    room = "without a limit" if kept.left is None else f"{_size(kept.left)} below the limit"
    return f"{_size(kept.bytes)} retained for relays, {room}"


def _size(count: int) -> str:
    return f"{count / 1_000_000:,.1f} MB"


def switchover_json(standbys: Sequence[StandbySlot]) -> dict[str, Any] | None:
    """Return the worst state, with each standby's; None without standbys."""
    if not standbys:
        return None
    worst = max((standby.state for standby in standbys), key=SWITCHOVER_STATES.index)
    return {"state": worst, "standbys": [asdict(standby) for standby in standbys]}


def switchover_text(standby: StandbySlot) -> str:
    """Format a verdict, to follow the word "switch-over"."""
    verdict = {"safe": "safe", "unknown": "not known to be safe", "unsafe": "NOT SAFE"}
    reason = f": {standby.reason}" if standby.reason else ""
    return f"to {standby.name} is {verdict[standby.state]}{reason}"


def worst_by_standby(standbys: Sequence[StandbySlot]) -> dict[str, SwitchoverState]:
    """Return one state for each name; standbys without a physical slot can share a name."""
    ordered = sorted(standbys, key=lambda standby: SWITCHOVER_STATES.index(standby.state))
    return {standby.name: standby.state for standby in ordered}
