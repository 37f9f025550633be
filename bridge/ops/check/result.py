"""What a check says: one line each, errors included, so that one failure hides no other."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Literal

from bridge.errors import BridgeError, ErrorCode, SetupError, UnavailableError
from bridge.journals.ports.findings import Finding
from bridge.ops.text import printable

__all__ = [
    "CheckResult",
    "catch_errors",
    "checks_json",
    "checks_text",
    "exit_code",
    "result_of_error",
    "result_of_finding",
]

Level = Literal["ok", "note", "warning", "error"]


@dataclass(frozen=True)
class CheckResult:
    """One thing that was looked at.

    Attributes:
        level: ``note``: something that a check cannot find out.
        about: ``configuration``, ``kafka`` or ``journal NAME``.
        hint: what to do about a warning or an error.
        unreachable: an error because a server cannot be asked, not because something is wrong.
        code: the stable code of its error, if it has one.
    """

    level: Level
    about: str
    what: str
    hint: str | None = None
    unreachable: bool = False
    code: ErrorCode | None = None


def result_of_finding(about: str, finding: Finding) -> CheckResult:
    """A finding of a journal's inspection."""
    return CheckResult(finding.severity, about, finding.what, finding.hint)


def result_of_error(about: str, error: BridgeError) -> CheckResult:
    """An error that ended a check."""
    unreachable = error.exit_code == UnavailableError.exit_code
    return CheckResult("error", about, error.what, error.hint, unreachable, error.code)


def catch_errors(about: str, checks: Iterable[CheckResult]) -> Iterator[CheckResult]:
    """The checks; an error that they raise becomes the last of them."""
    try:
        yield from checks
    except BridgeError as e:
        yield result_of_error(about, e)


def exit_code(checks: Iterable[CheckResult]) -> int:
    """0 without errors, 4 when a server could not be asked, 3 when something is wrong."""
    errors = [check for check in checks if check.level == "error"]
    if any(not check.unreachable for check in errors):
        return SetupError.exit_code
    return UnavailableError.exit_code if errors else 0


def checks_json(checks: Iterable[CheckResult]) -> list[dict[str, Any]]:
    """All checks with stable keys."""
    return [
        {"level": c.level, "about": c.about, "what": c.what, "hint": c.hint, "code": c.code}
        for c in checks
    ]


def checks_text(check: CheckResult) -> str:
    """One check: its level, what was found, and on a line of its own what to do."""
    hint = "" if check.hint is None else f"\n         → {printable(check.hint)}"
    return f"{check.level:8} {check.about}: {printable(check.what)}{hint}"
