"""The results of inspecting a journal's database."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from bridge.errors import ErrorCode, SetupError, shortened

__all__ = [
    "Finding",
    "Inspection",
    "Outdated",
    "Severity",
    "duplicate_key",
    "error",
    "no_unique_key",
    "outdated",
    "refuse",
    "warning",
]

Severity = Literal["error", "warning"]


@dataclass(frozen=True)
class Finding:
    """An error, or a warning about a risk.

    Attributes:
        what: the problem and its location.
        hint: how to fix it.
        stops_relay: False for an error that harms only the application, and loses no event.
        code: the error code with which `refuse` raises it.
    """

    severity: Severity
    what: str
    hint: str
    stops_relay: bool = True
    code: ErrorCode = "journal-unfit"


class Outdated(Finding):
    """The installation has an earlier format. It still records each row, but no reader knows it."""


@dataclass(frozen=True)
class Inspection:
    """All findings about one journal, in the order in which to fix them."""

    findings: tuple[Finding, ...]

    @property
    def errors(self) -> tuple[Finding, ...]:
        """The errors with which the relay must not start."""
        return tuple(
            finding
            for finding in self.findings
            if finding.severity == "error" and finding.stops_relay
        )

    @property
    def warnings(self) -> tuple[Finding, ...]:
        return tuple(finding for finding in self.findings if finding.severity == "warning")

    @property
    def error_code(self) -> ErrorCode:
        """The code for all errors. A server that is not the primary may be so only for now."""
        codes = {finding.code for finding in self.errors}
        return "database-not-primary" if "database-not-primary" in codes else "journal-unfit"

    def require_fit(self) -> None:
        """Raise `SetupError` with all errors, if there are any."""
        if errors := self.errors:
            what = "; ".join(e.what for e in errors)
            raise SetupError(what, errors[0].hint, code=self.error_code)


def refuse(findings: Iterable[Finding | None]) -> None:
    """Raise the first error as `SetupError`, so that `init` can use the checks of an inspection."""
    for found in findings:
        if found is not None and found.severity == "error":
            raise SetupError(found.what, found.hint, code=found.code)


def error(what: str, hint: str, code: ErrorCode = "journal-unfit") -> Finding:
    """Return a finding with which the relay must not start."""
    return Finding("error", what, hint, code=code)


def warning(what: str, hint: str) -> Finding:
    """Return a finding about a risk."""
    return Finding("warning", what, hint)


def outdated(table: str) -> Outdated:
    """Return the error for triggers or tables that `bridge init` has to migrate."""
    return Outdated(
        "error",
        f"the installation of {table} has the format of an earlier release",
        "run `bridge init`, with `--relay-role` if you use one; writers can keep running",
    )


def duplicate_key(table: str, persistence_id: object, sequence_nr: object) -> SetupError:
    """Return the error for a table that holds two events with one id and sequence number."""
    return SetupError(
        f"{table} holds several rows of event {shortened(repr(persistence_id))}/{sequence_nr}, "
        "of which only one could be published",
        "name the columns that identify an event under `columns`, or delete the extra rows",
        code="journal-unfit",
    )


def no_unique_key(table: str, key: Sequence[str]) -> Finding:
    """Return the warning for a table in which two events can have one id and sequence number."""
    return warning(
        f"{table} has no unique index on ({', '.join(key)}): of two events with one id and "
        "sequence number the second is parked while the first has a copy, else dropped",
        "name the columns that identify an event under `columns`, or add a unique index",
    )
