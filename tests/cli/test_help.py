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
    text = group.get_help(click.Context(group))
    listing = text.partition("\nOptions:\n")[2].partition("\n\n")[2]
    shown = dict(line.split(maxsplit=1) for line in listing.splitlines() if line.startswith(" "))
    summaries = {
        name: (one.help or "").partition("\n\n")[0] for name, one in group.commands.items()
    }
    assert shown == summaries


def test_the_first_three_commands_are_on_top() -> None:
    first_section = bridge.get_help(click.Context(bridge)).split("\n\n")[3].splitlines()
    assert [line.split()[0] for line in first_section] == ["Start", "discover", "init", "relay"]
