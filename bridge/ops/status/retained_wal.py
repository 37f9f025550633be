"""Report the WAL that the server retains for the relays, and warn before it hits a limit."""

from collections.abc import Iterator

from bridge.journals.ports.health import RetainedLog

__all__ = ["retained_wal_problems", "retained_wal_text"]

_WARN_FRACTION = 0.8
"""Warn at this fraction of a limit, to leave time to act."""

_HINT = (
    "check that the journal's relays publish; if it is no longer relayed, run `bridge uninstall`"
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
    room = "without a limit" if kept.left is None else f"{_size(kept.left)} below the limit"
    return f"{_size(kept.bytes)} retained for relays, {room}"


def _size(count: int) -> str:
    return f"{count / 1_000_000:,.1f} MB"
