"""Spell out the commands that a projection's hints name, so that they can be run as printed."""

import sys
from pathlib import Path
from typing import Final

__all__ = ["UNKNOWN_TARGET", "command", "note_target"]

UNKNOWN_TARGET: Final = "MODULE:NAME"
"""Stands for a projection that no command has loaded, and that may be in no module's variable."""

_targets: Final[dict[str, str]] = {}


def note_target(projection: str, target: str) -> None:
    """Remember the argument by which a command has loaded a projection."""
    _targets[projection] = target


def command(action: str, projection: str, *arguments: str) -> str:
    """Return a `bridge projection` command for the projection of this name, in backticks."""
    program = "python manage.py bridge" if Path(sys.argv[0]).name == "manage.py" else "bridge"
    target = _targets.get(projection, UNKNOWN_TARGET)
    return f"`{' '.join((program, 'projection', action, target, *arguments))}`"
