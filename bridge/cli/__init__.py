"""The command line. Command modules import what is heavy inside their functions."""

from bridge.cli.entry_point import main

__all__ = ["main"]
