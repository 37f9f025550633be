"""The command line. Commands import slow modules lazily, so that ``--help`` is fast."""

from bridge.cli.entry_point import main

__all__ = ["main"]
