"""``bridge cursors reanchor`` asks before it changes anything."""

import io
from pathlib import Path

import pytest

from bridge.cli.entry_point import run


def test_without_a_terminal_it_requires_yes(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("sys.stdin", io.StringIO("y\n"))
    assert run(["cursors", "reanchor"]) == 2
    assert "--yes" in capsys.readouterr().err
