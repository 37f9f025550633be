"""Errors and warnings that every backend reports in the same words."""

from collections.abc import Iterable, Sequence

from bridge.core.model.positions import (
    BinlogPosition,
    GapsPosition,
    Position,
    SequencePosition,
    WalPosition,
    WatermarkPosition,
)
from bridge.errors import ConfigError, OperatorError, SetupError
from bridge.journals.ports.findings import Finding, warning
from bridge.journals.ports.risks import Risk
from bridge.layouts import Layout
from bridge.logs import get_logger

__all__ = [
    "SAMPLED_ENTITIES",
    "cascading_clean_up",
    "compacted",
    "deletes_without_feed",
    "holds_events",
    "missed_rows",
    "refuse_role",
    "require_default_name",
    "warn_of_risks",
    "wrong_ordering",
]

SAMPLED_ENTITIES = 100
"""Entities that are sampled for a missing first event."""

_HINT = "delete only published events: `bridge status` shows how far the relay is"
_log = get_logger("bridge.journals")


def wrong_ordering(display_name: str, position: Position) -> OperatorError:
    """Return the error for a journal that cannot resume from this kind of position."""
    match position:
        case SequencePosition():
            ordering = "sequence"
        case GapsPosition():
            ordering = "gaps"
        case WalPosition():
            ordering = "wal"
        case BinlogPosition():
            ordering = "binlog"
        case WatermarkPosition():
            ordering = "watermark"
        case _:
            ordering = "snapshot"
    return OperatorError(
        f"the cursor of journal {display_name} was written with ordering `{ordering}`",
        "the journal's url or ordering was changed; change it back",
        code="ordering-changed",
    )


def missed_rows(display_name: str, hint: str) -> Finding:
    """Return the warning of an `init` that repairs a trigger which may not have fired."""
    return warning(
        f"rows may have been written to {display_name} that no relay has seen; any that were "
        "deleted meanwhile are lost",
        hint,
    )


def refuse_role(relay_role: str | None, database: str, instead: str) -> None:
    """Raise if a relay role was given for a database in which bridge cannot grant privileges."""
    if relay_role is not None:
        what = f"bridge does not grant privileges in {database}"
        raise SetupError(what, f"leave out --relay-role; {instead}", code="unsupported")


def require_default_name(layout: Layout, table: str) -> None:
    """Raise `ConfigError` if bridge's own table was given another name."""
    if layout.is_own and table != layout.table:
        raise ConfigError(
            f"layout bridge has its events in {layout.table}, not in {table!r}",
            "leave the table name out",
        )


def holds_events(name: str) -> SetupError:
    """Return the error for uninstalling a journal that is not empty."""
    hint = "add --drop-events if the events may be dropped"
    return SetupError(f"{name} holds events; it was not dropped", hint, code="events-present")


def cascading_clean_up(display_name: str, foreign_keys: Sequence[Sequence[str]]) -> list[Risk]:
    """Return the risk of the first of these foreign keys: its name, its table and its action."""
    return [
        Risk(
            "cascading-clean-up",
            f"foreign key {key} of {table} has ON DELETE {action}, so the clean-up of "
            f"{display_name} would {'delete' if action == 'CASCADE' else 'change'} rows there",
            "remove `delete_after_ms`, or create that foreign key again without the action",
        )
        for key, table, action in foreign_keys[:1]
    ]


def compacted(display_name: str, evidence: str, hint: str = _HINT) -> Finding:
    """Return the warning; `evidence` says what shows that events were deleted."""
    return warning(
        f"{display_name} is compacted ({evidence}): an event that is deleted before it was relayed "
        "is lost undetected",
        hint,
    )


def deletes_without_feed(display_name: str, evidence: str) -> Finding:
    """Return the warning for a store without an order whose application deletes events."""
    return warning(
        f"{display_name} is compacted ({evidence}), and no change feed keeps deleted events: "
        "frequent deletion outruns the relay, and the events that it has not read are lost",
        "let the application keep the events before a snapshot for longer than a relay may lag or "
        "be down",
    )


def warn_of_risks(risks: Iterable[Finding]) -> None:
    """Log the findings despite which `bridge init` continues."""
    for risk in risks:
        _log.warning("install_warning", what=risk.what, hint=risk.hint)
