"""Without a cause, `bridge acknowledge` closes every report, also those that nobody has read."""

import ast
import re
from pathlib import Path

import pytest

from bridge.admin.losses import loss_hint
from bridge.core.model.losses import BYPASSED_ROWS, LossCause
from tests.docs.pages import markdown_files

_ROOT = Path(__file__).parents[2]
_CAUSES = "|".join([BYPASSED_ROWS, "CAUSE", *(cause.key for cause in LossCause)])
_PLACEHOLDER = r"\{[^}]*(?i:cause)"
_WITHOUT_CAUSE = re.compile(
    rf"bridge\s+acknowledge\b(?!(?:\s+--journal\s+\S+)?\s+(?:(?:{_CAUSES})\b|{_PLACEHOLDER})).{{0,40}}"
)
_NO_HINTS = (
    "docs/reference/cli.md",
    "docs/decisions/",
    "CHANGELOG.md",
)
"""These describe the command, and advise nobody to run it."""

_JOINED = repr("bridge acknowledge --journal")
"""`loss_hint` appends the causes to this string, and has its own test."""


def _strings(source):
    """Yield each string of a module, except docstrings; an f-string keeps its placeholders."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    parts = {part for node in nodes if isinstance(node, ast.JoinedStr) for part in node.values}
    left_out = docstrings | parts
    for node in nodes:
        if node not in left_out and isinstance(node, ast.JoinedStr | ast.Constant):
            yield ast.unparse(node)


def _texts():
    for path in (_ROOT / "bridge").rglob("*.py"):
        if "acknowledge" in (source := path.read_text(encoding="utf-8")):
            yield from ((path, text) for text in _strings(source) if text != _JOINED)
    chart = [path for path in (_ROOT / "helm").rglob("*") if path.is_file()]
    templates = (_ROOT / "bridge").rglob("*.html")
    for path in (*chart, *templates, *markdown_files(_ROOT)):
        if not path.relative_to(_ROOT).as_posix().startswith(_NO_HINTS):
            yield path, path.read_text(encoding="utf-8", errors="replace")


def test_no_hint_names_the_command_without_a_cause():
    found = [(path, match[0]) for path, text in _texts() for match in _WITHOUT_CAUSE.finditer(text)]
    assert found == []


@pytest.mark.parametrize("cause", LossCause)
def test_the_hint_of_a_report_names_its_cause(cause):
    assert loss_hint("orders", [cause]).endswith(f"acknowledge --journal orders {cause.key}`")


@pytest.mark.parametrize(
    ("source", "is_found"),
    [
        ('hint = ("run `bridge " "acknowledge`. Then")', True),
        ('hint = f"run `bridge acknowledge --journal {name}`"', True),
        ('hint = "run `bridge acknowledge` reanchor"', True),
        ('hint = "run `bridge acknowledge reanchor`"', False),
        ('hint = f"run `bridge acknowledge --journal {name} {cause.key}`"', False),
    ],
)
def test_the_search_finds_only_a_missing_cause(source, is_found):
    assert any(map(_WITHOUT_CAUSE.search, _strings(source))) == is_found
