"""The reference pages list exactly the error codes and log events that the code has."""

import ast
import re
from pathlib import Path
from typing import get_args

from bridge.errors import ErrorCode
from bridge.logs.messages import MESSAGES

_ROOT = Path(__file__).parents[2]
_SOURCES = {
    path: path.read_text()
    for path in (_ROOT / "bridge").rglob("*.py")
    if path.name not in ("messages.py", "errors.py") or path.parent.name not in ("logs", "bridge")
}


def _page(name):
    return (_ROOT / "docs" / "reference" / name).read_text()


def test_every_error_code_has_one_entry():
    entries = re.findall(r"^### `?([a-z-]+)`?$", _page("errors.md"), re.MULTILINE)
    assert sorted(entries) == sorted(get_args(ErrorCode))


def test_every_log_event_has_a_message():
    logged = {
        node.args[0].value
        for source in _SOURCES.values()
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call)
        and re.search(r"log\.(info|warning|error)$", ast.unparse(node.func))
        and isinstance(node.args[0], ast.Constant)
    }
    assert len(logged) > 50
    assert logged - MESSAGES.keys() == set()
    text = "\n".join(_SOURCES.values())
    assert [event for event in MESSAGES if f'"{event}"' not in text] == []


def test_every_log_event_is_documented_with_its_message():
    rows = dict(re.findall(r"^\| `([^`]+)` \| ([^|]+) \|$", _page("logs.md"), re.MULTILINE))
    assert {event: rows.get(event) for event in MESSAGES} == MESSAGES
