"""The help texts are complete on a terminal of 80 columns."""

from collections.abc import Iterator

import click
import pytest

from bridge.cli.group import bridge


def _groups(group: click.Group) -> Iterator[click.Group]:
    yield group
    for command in group.commands.values():
        if isinstance(command, click.Group):
            yield from _groups(command)


@pytest.mark.parametrize("group", list(_groups(bridge)), ids=lambda group: group.name)
def test_each_command_summary_fits_on_its_line(
    group: click.Group, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    listing = group.get_help(click.Context(group)).partition("Commands:\n")[2]
    shown = dict(line.split(maxsplit=1) for line in listing.splitlines())
    summaries = {
        name: (one.help or "").partition("\n\n")[0] for name, one in group.commands.items()
    }
    assert shown == summaries
