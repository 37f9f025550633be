"""The result of a check. Errors are results too, so that one failure does not hide others."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Literal

from bridge.admin.text import printable
from bridge.errors import BridgeError, ErrorCode, SetupError, UnavailableError
from bridge.journals.ports.findings import Finding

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
    """One line of `bridge check`.

    Attributes:
        level: ``note`` marks something that cannot be checked.
        about: ``configuration``, ``kafka`` or ``journal NAME``.
        hint: how to fix a warning or an error.
        unreachable: the error is an outage, not a wrong setting.
        code: the stable error code, if there is one.
    """

    level: Level
    about: str
    what: str
    hint: str | None = None
    unreachable: bool = False
    code: ErrorCode | None = None


def result_of_finding(about: str, finding: Finding) -> CheckResult:
    """Convert a finding of a journal's inspection."""
    return CheckResult(finding.severity, about, finding.what, finding.hint)


def result_of_error(about: str, error: BridgeError) -> CheckResult:
    """Convert an error that aborted a check."""
    unreachable = error.exit_code == UnavailableError.exit_code
    return CheckResult("error", about, error.what, error.hint, unreachable, error.code)


def catch_errors(about: str, checks: Iterable[CheckResult]) -> Iterator[CheckResult]:
    """Yield the results; if the checks raise an error, yield it as the last result."""
    try:
        yield from checks
    except BridgeError as e:
        yield result_of_error(about, e)


def exit_code(checks: Iterable[CheckResult]) -> int:
    """Return 0 without errors, 4 if all errors are outages, and 3 otherwise."""
    errors = [check for check in checks if check.level == "error"]
    if any(not check.unreachable for check in errors):
        return SetupError.exit_code
    return UnavailableError.exit_code if errors else 0


def checks_json(checks: Iterable[CheckResult]) -> list[dict[str, Any]]:
    """Return the results as JSON objects with stable keys."""
    return [
        {"level": c.level, "about": c.about, "what": c.what, "hint": c.hint, "code": c.code}
        for c in checks
    ]


def checks_text(check: CheckResult) -> str:
    """Format a result as a line, with its hint on a second line."""
    hint = "" if check.hint is None else f"\n         → {printable(check.hint)}"
    what = check.what.removeprefix(f"{check.about}: ")
    return f"{check.level:8} {check.about}: {printable(what)}{hint}"
