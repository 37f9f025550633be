"""Options that several commands share, and the prompt that ``--yes`` skips."""

import sys
from collections.abc import Callable
from typing import Any, Final

import click

__all__ = [
    "UNCHANGED",
    "confirm",
    "dry_run_option",
    "journal_option",
    "journals_option",
    "json_option",
    "relay_role_option",
    "require_terminal",
    "watch_option",
    "yes_option",
]

journal_option = click.option(
    "--journal",
    metavar="NAME",
    envvar="BRIDGE_JOURNAL",
    help="The journal (or BRIDGE_JOURNAL); required if several are configured.",
)
journals_option = click.option(
    "--journal",
    metavar="NAME",
    envvar="BRIDGE_JOURNAL",
    help="Only this journal (or BRIDGE_JOURNAL). Default: all journals.",
)
json_option = click.option("--json", "as_json", is_flag=True, help="Print JSON.")

UNCHANGED: Final = "nothing was changed"


def relay_role_option(meaning: str) -> Callable[[Any], Any]:
    """Return the ``--relay-role`` option with `meaning` as its help text."""
    return click.option("--relay-role", metavar="ROLE", help=meaning)


def dry_run_option(meaning: str) -> Callable[[Any], Any]:
    """Return the ``--dry-run`` option with `meaning` as its help text."""
    return click.option("--dry-run", is_flag=True, help=meaning)


def yes_option(meaning: str = "Skip the confirmation prompt.") -> Callable[[Any], Any]:
    """Return the ``--yes`` option with `meaning` as its help text."""
    return click.option("--yes", is_flag=True, help=meaning)


def require_terminal(instead: str = "--yes") -> None:
    """Refuse to prompt without a terminal; `instead` names the options that avoid the prompt."""
    if not sys.stdin.isatty():
        raise click.UsageError(f"stdin is not a terminal: add {instead}")


def confirm(question: str = "Continue?", *, yes: bool) -> None:
    """Abort the command unless ``--yes`` was given or the operator agrees."""
    if not yes:
        require_terminal()
        click.confirm(question, abort=True)


def watch_option[F: Callable[..., Any]](what: str) -> Callable[[F], F]:
    """Return ``--watch``, the duration of a shadow run."""
    seconds = click.IntRange(min=0)
    return click.option("--watch", "watch_s", type=seconds, default=0, metavar="SECONDS", help=what)
