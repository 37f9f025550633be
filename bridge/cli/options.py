"""Options that several commands share."""

from collections.abc import Callable
from typing import Any

import click

__all__ = ["journal_option", "journals_option", "json_option", "relay_role_option"]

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


def relay_role_option(meaning: str) -> Callable[[Any], Any]:
    """Return the ``--relay-role`` option with `meaning` as its help text."""
    return click.option("--relay-role", metavar="ROLE", help=meaning)
