"""The progress bar of a projection."""

import asyncio
import re

from bridge.cli.progress import show_catching_up


def test_it_shows_the_share_the_rate_and_the_remaining_time(monkeypatch, capsys):
    monkeypatch.setattr("bridge.cli.progress._STEP_LINE_S", 0)
    monkeypatch.setattr("bridge.cli.progress._MEASURE_EVERY_S", 0.001)
    lags = [0, 250, 1000]

    async def lag():
        return lags.pop()

    asyncio.run(show_catching_up(lag))
    _, last = capsys.readouterr().err.splitlines()
    assert re.fullmatch(r"catching up:  75%\|.+\| 750/1000 \[[\d:]+<[\d:]+, +[\d.]+/s\]", last)
