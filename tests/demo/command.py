"""Run the demo as its users do."""

import os
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

import pytest

from tests.hostile.relays import Ended

__all__ = ["PROGRESS", "environment", "interrupt", "run_demo", "start_demo", "without_warnings"]

PROGRESS = " s  appended "
"""A part of every progress line."""


def environment(folder: Path) -> Mapping[str, str]:
    """A process environment in which temporary files go to `folder`."""
    return {**os.environ, "TMPDIR": str(folder), "PYTHONFAULTHANDLER": "1"}


def start_demo(folder: Path, *arguments: str) -> subprocess.Popen[str]:
    """Start it without a terminal; temporary files go to `folder`, which is its own."""
    return subprocess.Popen(
        [sys.executable, "-m", "bridge", "demo", *arguments],
        cwd=folder,
        env=environment(folder),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def run_demo(folder: Path, *arguments: str) -> Ended:
    """Run it to its end."""
    process = start_demo(folder, *arguments)
    try:
        out, err = process.communicate(timeout=150)
    finally:
        process.kill()
    return Ended(process.returncode, out, err)


def interrupt(process: subprocess.Popen[str], number: signal.Signals) -> None:
    """Send the signal, and require that the demo prints only progress and the interruption."""
    process.send_signal(number)
    try:
        _, err = process.communicate(timeout=60)
    except subprocess.TimeoutExpired:
        process.send_signal(signal.SIGABRT)  # it prints the stack of every thread
        pytest.fail(f"the demo did not stop:\n{process.communicate()[1]}")
    said = [line for line in without_warnings(err) if PROGRESS not in line]
    assert (process.returncode, said) == (130, ["", "bridge: interrupted"])


def without_warnings(err: str) -> list[str]:
    """Return the lines of stderr without log warnings, which a busy machine causes."""
    return [line for line in err.splitlines() if '"level": "warning"' not in line]
