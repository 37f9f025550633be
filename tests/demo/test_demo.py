"""The demonstration without any server."""

import os
import pty
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from tests.demo.command import (
    PROGRESS,
    environment,
    interrupt,
    run_demo,
    start_demo,
    without_warnings,
)
from tests.waiting import wait_until

PROMISE = {"lost": 0, "duplicated": 0, "inverted": 0, "unexpected": 0, "verified": True}


def _require_kept(found: Any) -> None:
    """Require that bridge kept its guarantee and that the numbers are consistent."""
    appended, models = found["appended"], found["read_model"]
    assert found["bridge"] == {"delivered": appended, **PROMISE}
    assert models["bridge"] == {**models["journal"], "differing": 0}
    assert models["journal"]["deposits"] == appended
    assert found["usual_way"]["delivered"] + found["usual_way"]["lost"] == appended
    assert models["usual_way"]["deposits"] == found["usual_way"]["delivered"]
    assert found["clean"] is True


def test_the_usual_way_loses_events_and_bridge_does_not(tmp_path: Path) -> None:
    answer = run_demo(tmp_path, "--events", "600", "--json")
    assert answer.code == 0, answer.err
    found = answer.json
    _require_kept(found)
    assert found["appended"] == 600
    assert found["usual_way"]["lost"] > 0
    assert found["read_model"]["usual_way"]["differing"] > 0
    assert found["volatile_and_unfenced"] is True
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_without_skew_the_usual_way_loses_little_and_the_table_says_so(tmp_path: Path) -> None:
    answer = run_demo(tmp_path, "--events", "600", "--fair", "--json")
    assert answer.code == 0, answer.err
    found = answer.json
    _require_kept(found)
    assert found["fair"] is True
    assert found["usual_way"]["lost"] <= 6


@pytest.mark.slow
def test_without_a_terminal_there_are_plain_lines(tmp_path: Path) -> None:
    answer = run_demo(tmp_path, "--events", "800")
    assert answer.code == 0, answer.err
    assert "\r" not in answer.err
    assert "\x1b" not in answer.err + answer.out
    lines = without_warnings(answer.err)
    assert all(PROGRESS in line for line in lines)
    assert 1 <= len(lines) <= 2 + float(lines[-1].split()[0]), "less than one a second"
    (usual,) = [line for line in answer.out.splitlines() if line.split()[-2:] == ["0", "0"]][:1]
    assert usual.split()[:3] == ["the", "usual", "way"]
    assert "test cluster, inside this process: volatile, and\nwithout fencing" in answer.out
    assert max(map(len, answer.out.splitlines())) <= 92


def _all_shown(terminal: int) -> str:
    """Read until the terminal closes. A read returns up to 4 KiB, and the end raises an error."""
    shown = b""
    with suppress(OSError):
        while more := os.read(terminal, 4_096):
            shown += more
    os.close(terminal)
    return shown.decode()


@pytest.mark.slow
def test_a_terminal_shows_one_moving_line(tmp_path: Path) -> None:
    ours, theirs = pty.openpty()
    process = subprocess.Popen(
        [sys.executable, "-m", "bridge", "demo", "--events", "200"],
        cwd=tmp_path,
        env=environment(tmp_path),
        stdout=subprocess.DEVNULL,
        stderr=theirs,
    )
    os.close(theirs)
    try:
        shown = _all_shown(ours)  # while it runs: an unread terminal would block it
        assert process.wait(60) == 0, shown
    finally:
        process.kill()
    assert shown.count("\r") > 1
    assert shown.endswith("\r\x1b[K")
    assert not re.search(PROGRESS + r"[^\r\x1b]*\r?\n", shown)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_nothing_is_left_behind_when_it_is_interrupted(
    tmp_path: Path, number: signal.Signals
) -> None:
    process = start_demo(tmp_path, "--events", "20000")
    try:
        wait_until(lambda: list(tmp_path.glob("bridge-demo-*/readmodel.db")), 60, "its files")
        interrupt(process, number)
    finally:
        process.kill()
    assert list(tmp_path.iterdir()) == []


def test_a_file_that_exists_is_not_touched(tmp_path: Path) -> None:
    file = tmp_path / "mine.db"
    file.write_bytes(b"mine")
    answer = run_demo(tmp_path, "--journal", f"sqlite:///{file}")
    assert answer.code == 2
    assert f"{file} exists" in answer.err
    assert file.read_bytes() == b"mine"
    assert list(tmp_path.iterdir()) == [file]
