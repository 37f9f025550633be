"""The log that a server keeps for relays: how much of it there is, and when that is too much."""

from collections.abc import Iterator

from bridge.journals.ports.health import RetainedLog

__all__ = ["retained_wal_problems", "retained_wal_text"]

_NEAR = 0.8
"""Share of a limit from which on it is named: there has to be time to do something."""

_HINT = (
    "see that the journal's relays publish; a journal that is relayed no more is let go by `bridge "
    "uninstall`"
)


def retained_wal_problems(
    journal: str, kept: RetainedLog, max_bytes: int
) -> Iterator[tuple[str, str]]:
    """What is to be said about it, and what to do.

    Args:
        max_bytes: as configured.
    """
    if kept.problem is not None:
        hint = "run `bridge init`, which makes a new slot, then `bridge cursors reanchor`"
        yield f"journal {journal}: {kept.problem}", hint
    elif kept.left is not None and kept.bytes > _NEAR * (kept.bytes + kept.left):
        yield (
            f"journal {journal}: the server keeps {_size(kept.bytes)} of its log for the relays, "
            f"and drops what they need once {_size(kept.left)} more are written",
            _HINT,
        )
    elif kept.bytes > _NEAR * max_bytes:
        yield (
            f"journal {journal}: the server keeps {_size(kept.bytes)} of its log for the relays; "
            f"kept_log_max_bytes is {_size(max_bytes)}",
            _HINT,
        )


def retained_wal_text(kept: RetainedLog) -> str:
    """Its size, and how long it may still grow."""
    room = "without a limit" if kept.left is None else f"{_size(kept.left)} more are possible"
    return f"{_size(kept.bytes)} kept for relays, {room}"


def _size(count: int) -> str:
    return f"{count / 1_000_000:,.1f} MB"
