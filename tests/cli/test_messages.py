"""No message or help text points to a file of the repository, which an installed wheel lacks."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import click

import bridge
from bridge.cli.group import bridge as root

_PACKAGE = Path(bridge.__file__).parent
_REPOSITORY_FILE = re.compile(r"(?<![\w/.-])(docs|examples|helm|tests|benchmarks)/|\w\.md\b")


def _strings(path: Path) -> Iterator[tuple[str, str]]:
    """Yield the location and text of each string in a module, except docstrings."""
    nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Constant) and node not in docstrings:
            yield f"{path.relative_to(_PACKAGE)}:{node.lineno}", str(node.value)


def _help_texts(command: click.Command) -> Iterator[tuple[str, str]]:
    yield f"{command.name} --help", command.help or ""
    if isinstance(command, click.Group):
        for subcommand in command.commands.values():
            yield from _help_texts(subcommand)


def test_no_message_points_to_a_file_of_the_repository() -> None:
    texts = [*_help_texts(root), *(s for path in _PACKAGE.rglob("*.py") for s in _strings(path))]
    assert [where for where, text in texts if _REPOSITORY_FILE.search(text)] == []
